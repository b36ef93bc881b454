/**
 * Finds the programs that the tests, the demo and the benchmarks run. On Debian and its relatives, a missing one is
 * unpacked into `.tools` in the checkout, which needs no root. Only CI may install into the system.
 */
import { execFileSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { fileURLToPath } from "node:url"

interface Tool {
  /** The names or paths under which a system has it, the preferred one first. */
  readonly programs: ReadonlyArray<string>
  /** Its packages for apt. */
  readonly debian: string
  /** Its packages in releases of Debian that do not have those. */
  readonly olderDebian?: string
  /** Its package in conda-forge, which is unpacked instead where `micromamba` is installed. */
  readonly conda?: string
  /** The command that installs it on macOS. */
  readonly macOS?: string
  /** Absent if the tool works only where it is installed. */
  readonly unpacked?: Unpacked
}

interface Unpacked {
  /** The arguments of `env` that start it. `$root` is the folder of its files, and `$lib` that of its libraries. */
  readonly command: string
  /** The flag that prints its version, which shows that it runs. */
  readonly versionFlag: string
  readonly oldest?: string
}

/** Debian keeps each version of PostgreSQL in a folder that is not on the PATH. The newest comes first. */
const debianPostgres = (folder = "/usr/lib/postgresql"): ReadonlyArray<string> =>
  (fs.existsSync(folder) ? fs.readdirSync(folder) : [])
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => path.join(folder, version, "bin/postgres"))

const tools = {
  "redis-server": {
    programs: ["redis-server", "valkey-server"],
    debian: "redis-server redis-tools",
    macOS: "brew install redis",
    // Ubuntu 22.04 has 6.0.
    unpacked: { command: `"$root/usr/bin/redis-server"`, versionFlag: "--version", oldest: "6.2" }
  },
  "valkey-server": {
    programs: ["valkey-server"],
    debian: "valkey-server valkey-tools",
    // Debian 12 has none.
    conda: "valkey-server",
    macOS: "brew install valkey",
    unpacked: { command: `"$root/usr/bin/valkey-server"`, versionFlag: "--version" }
  },
  luacheck: {
    programs: ["luacheck"],
    debian: "lua-check lua5.1",
    macOS: "brew install luacheck",
    unpacked: {
      command: `LUA_PATH="$root/usr/share/lua/5.1/?.lua;$root/usr/share/lua/5.1/?/init.lua;;" `
        + `LUA_CPATH="$lib/lua/5.1/?.so;;" "$root/usr/bin/lua5.1" "$root/usr/bin/luacheck"`,
      versionFlag: "--version"
    }
  },
  promtool: {
    programs: ["promtool"],
    debian: "promtool",
    olderDebian: "prometheus",
    macOS: "brew install prometheus",
    unpacked: { command: `"$root/usr/bin/promtool"`, versionFlag: "--version" }
  },
  haproxy: {
    programs: ["haproxy", "/usr/sbin/haproxy"],
    debian: "haproxy",
    macOS: "brew install haproxy",
    unpacked: { command: `"$root/usr/sbin/haproxy"`, versionFlag: "-v" }
  },
  postgres: {
    programs: ["postgres", ...debianPostgres()],
    debian: "postgresql",
    macOS: "brew install postgresql",
    unpacked: {
      // `initdb` needs the same libraries as the server, so one launcher starts both.
      command: `"$root"/usr/lib/postgresql/*/bin/"\${POSTGRES_PROGRAM:-postgres}"`,
      versionFlag: "--version",
      oldest: "14"
    }
  },
  supervisord: {
    programs: ["supervisord"],
    debian: "supervisor",
    macOS: "brew install supervisor",
    unpacked: {
      command: `PYTHONPATH="$root/usr/lib/python3/dist-packages" `
        + `"$(PATH="$root/usr/bin:/usr/bin" command -v python3)" "$root/usr/bin/supervisord"`,
      versionFlag: "--version"
    }
  },
  chromium: {
    // Chrome comes first, because Ubuntu 24.04 lets only Chrome's sandbox create the user namespaces that it needs.
    programs: ["google-chrome", "chromium", "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome"],
    debian: "chromium",
    macOS: "brew install --cask google-chrome"
  },
  cc: { programs: ["cc"], debian: "gcc libc6-dev", macOS: "xcode-select --install" },
  openssl: { programs: ["openssl"], debian: "openssl", macOS: "brew install openssl" },
  valgrind: { programs: ["valgrind"], debian: "valgrind" }
} satisfies Record<string, Tool>

type Name = keyof typeof tools

export const isCI = (): boolean => !["", "0", "false"].includes(process.env["CI"] ?? "")

const folder = fileURLToPath(new URL("../../.tools", import.meta.url))

/** Finds the first of these programs on the PATH. A name that contains a path is looked up at that path. */
export const findProgram = (...names: ReadonlyArray<string>): string | undefined => {
  const folders = (process.env["PATH"] ?? "").split(path.delimiter)
  const candidates = names.flatMap((name) =>
    name.includes(path.sep) ? [path.resolve(name)] : folders.map((folder) => path.join(folder, name))
  )
  return candidates.find((file) => {
    try {
      fs.accessSync(file, fs.constants.X_OK)
      return fs.statSync(file).isFile()
    } catch {
      return false
    }
  })
}

/** The path of a tool that the system has, or that was unpacked before. */
export const findTool = (name: Name): string | undefined =>
  findProgram(...tools[name].programs, path.join(folder, name, name))

/** Whether this path is the launcher of an unpacked tool. Its files are in the same folder. */
export const isUnpacked = (program: string): boolean => program.startsWith(folder + path.sep)

/** If the program fails, the error ends with what it wrote to standard error. */
const run = (program: string, ...args: ReadonlyArray<string>): string =>
  execFileSync(program, args, {
    env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
    stdio: "pipe",
    encoding: "utf8"
  })

const install = ({ debian }: Tool): void => {
  console.log(`Installing ${debian} with apt-get`)
  // Test files run in parallel, and apt allows one caller at a time.
  const aptGet = (...args: ReadonlyArray<string>) => run("flock", fileURLToPath(import.meta.url), "apt-get", ...args)
  aptGet("update", "-qq")
  aptGet("install", "-y", "-qq", "--no-install-recommends", ...debian.split(" "))
}

/** Keeps apt's lists and downloads in `work`, and turns off its hooks, which would write elsewhere. */
const aptConfig = (work: string): string =>
  `#clear APT::Update;
Dir::State::Lists "${work}/lists";
Dir::Cache "${work}";
Dir::Cache::Archives "${work}/archives";
Dir::Log "${work}";
Debug::NoLocking "true";
Acquire::Languages "none";
Acquire::Retries "1";
Acquire::http::Timeout "15";
`

/** Downloads the tool's packages, and those of its dependencies that the system lacks. Returns their files. */
const download = ({ debian, olderDebian }: Tool, work: string): ReadonlyArray<string> => {
  for (const name of ["lists", "archives"]) fs.mkdirSync(path.join(work, name, "partial"), { recursive: true })
  const config = path.join(work, "apt.conf")
  fs.writeFileSync(config, aptConfig(work))
  const apt = (program: string, args: string) => run(program, "-qq", "-c", config, ...args.split(" "))
  apt("apt-get", "update")
  const isOlder = olderDebian !== undefined && apt("apt-cache", `search --names-only ^${debian}$`) === ""
  apt("apt-get", `install -y --download-only --reinstall --no-install-recommends ${isOlder ? olderDebian : debian}`)
  const archives = path.join(work, "archives")
  return fs.readdirSync(archives).filter((file) => file.endsWith(".deb")).map((file) => path.join(archives, file))
}

/** With `exec`, the tool keeps the pid that tests send their signals to. */
const launcher = (command: string): string =>
  `#!/bin/sh
root=\${0%/*}
for lib in "$root"/lib/*-linux-* "$root"/usr/lib/*-linux-*; do
  export LD_LIBRARY_PATH="$lib\${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
done
exec /usr/bin/env ${command} "$@"
`

const unpack = (name: Name, { command, oldest, versionFlag }: Unpacked): void => {
  console.log(`Unpacking ${name} into .tools, without changing the system`)
  fs.mkdirSync(folder, { recursive: true })
  const work = fs.mkdtempSync(path.join(folder, "partial-"))
  try {
    const root = path.join(work, "root")
    const tool: Tool = tools[name]
    if (tool.conda !== undefined && findProgram("micromamba") !== undefined) {
      run("micromamba", "create", "-qy", "-p", `${root}/usr`, "--override-channels", "-c", "conda-forge", tool.conda)
    } else for (const file of download(tool, work)) run("dpkg-deb", "--extract", file, root)
    fs.writeFileSync(path.join(root, name), launcher(command), { mode: 0o755 })
    const [version = ""] = /\d+\.[\d.]+/.exec(run(path.join(root, name), versionFlag)) ?? []
    if (oldest !== undefined && version.localeCompare(oldest, "en", { numeric: true }) < 0) {
      throw new Error(`it has ${version}, so first add a source of ${oldest} or later`)
    }
    // The folder appears whole or not at all. If this fails because another process was faster, its copy is found.
    fs.renameSync(root, path.join(folder, name))
  } finally {
    fs.rmSync(work, { recursive: true, force: true })
  }
}

/** Gets a missing tool from apt, where that is possible and allowed. Returns what went wrong, if anything did. */
export const prepareTool = (name: Name): string | undefined => {
  const tool: Tool = tools[name]
  if (findTool(name) !== undefined || findProgram("apt-get") === undefined) return undefined
  try {
    if (tool.unpacked !== undefined) unpack(name, tool.unpacked)
    else if (isCI() && process.getuid?.() === 0) install(tool)
    return undefined
  } catch (error) {
    return String(error).trim().split("\n").at(-1)
  }
}

/** The path of a tool, which is obtained first if it is missing. Otherwise the error says how to install it. */
export const ensureTool = (name: Name): string => {
  const failure = prepareTool(name)
  const found = findTool(name)
  if (found !== undefined) return found
  const { debian, macOS, olderDebian }: Tool = tools[name]
  throw new Error(
    `No ${name} found${failure === undefined ? "" : `, and apt could not provide it (${failure})`}. `
      + `Install it (Debian: apt-get install ${olderDebian ?? debian}${
        macOS === undefined ? "" : `; macOS: ${macOS}`
      }).`
  )
}
