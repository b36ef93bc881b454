/** Injects faults into the servers, connections and processes of a simulated quorum. */
import type { Process } from "../process.js"
import type { World } from "../world.js"
import type { Node } from "./node.js"
import type { Scenario } from "./scenario.js"
import { mayHappen } from "./scenario.js"
import type { Wire } from "./wire.js"

export interface Running {
  readonly process: Process
  readonly wires: ReadonlyArray<Wire>
}

export class Nemesis {
  private lostAt = -Infinity

  constructor(
    readonly world: World,
    readonly scenario: Scenario,
    readonly nodes: ReadonlyArray<Node>,
    readonly running: ReadonlyArray<Running>,
    /** The minimum time between two data losses. */
    readonly betweenLossesMillis: number,
    readonly start: () => void
  ) {}

  readonly faults: Readonly<Record<string, () => void>> = {
    "servers frozen": () => this.away("frozen"),
    "servers dead": () => this.away("dead"),
    "servers that refuse": () => {
      const { random } = this.world
      const node = random.pick(this.nodes)
      node.isRefusing = true
      this.world.after(this.world.duration(20, 4_000), () => {
        node.isRefusing = false
      })
    },
    "servers restarted empty": () =>
      this.lose((node) => {
        node.state = "dead"
        for (const { wires } of this.running) for (const wire of wires) if (wire.node === node) wire.cut()
        this.world.after(this.world.duration(10, 1_500), () => {
          node.empty()
          node.thaw()
        })
      }),
    "servers flushed": () => this.lose((node) => node.empty()),
    "connections cut": () => this.world.random.pick(this.wires()).cut(),
    "processes parted from a server": () => {
      const { random } = this.world
      const wire = random.pick(this.wires())
      wire.isParted = true
      this.world.after(this.world.duration(50, 6_000), () => {
        wire.isParted = false
      })
    },
    "processes paused": () => {
      const { process } = this.world.random.pick(this.running)
      process.host.pause()
      this.world.after(this.world.duration(10, 4_000), () => process.host.resume(false))
    },
    "processes killed": () => {
      const alive = this.running.filter(({ process }) => process.state !== "dead")
      if (alive.length < 2) return
      this.world.random.pick(alive).process.host.kill()
      this.start()
    }
  }

  wires(): ReadonlyArray<Wire> {
    return this.running.filter(({ process }) => process.state !== "dead").flatMap(({ wires }) => wires)
  }

  private away(state: "frozen" | "dead"): void {
    const { random } = this.world
    const node = random.pick(this.nodes)
    if (node.state !== "up") return
    this.leave(node, state)
    this.world.after(this.world.duration(20, 4_000), () => node.state === state && node.thaw())
  }

  leave(node: Node, state: "frozen" | "dead"): void {
    node.state = state
    if (state === "dead") { for (const wire of this.wires()) if (wire.node === node) wire.cut() }
  }

  /** Makes a server lose its data. Only one does at a time, which is what a quorum of three tolerates. */
  private lose(how: (node: Node) => void): void {
    const { random } = this.world
    const node = random.pick(this.nodes)
    if (this.world.now < this.lostAt + this.betweenLossesMillis || node.state !== "up") return
    this.lostAt = this.world.now
    how(node)
  }

  heal(): void {
    for (const node of this.nodes) {
      node.isRefusing = false
      node.thaw()
    }
    for (const wire of this.wires()) wire.isParted = false
    for (const { process } of this.running) process.host.resume(false)
  }

  unleash(omitted: ReadonlyArray<string> = []): void {
    const { random } = this.world
    const possible = Object.entries(this.faults).filter(([name]) =>
      mayHappen[this.scenario].test(name) && !omitted.includes(name)
    )
    if (possible.length === 0) return
    const happen = (): void => {
      if (this.world.isClosing) return
      const [name, fault] = random.pick(possible)
      this.world.count(name)
      this.world.log("", () => name)
      fault()
      this.world.after(this.world.duration(10, 1_500), happen)
    }
    this.world.after(this.world.duration(10, 1_500), happen)
  }
}
