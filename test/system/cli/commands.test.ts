/** `dlock` as scripts and people use it: what it prints, what it passes on, how it ends. */
import { assert, describe, it } from "@effect/vitest"
import { execFileSync, spawn } from "node:child_process"
import * as fs from "node:fs"
import { inject } from "vitest"
import { killOnExit } from "../../support/children.js"
import { needsLinux, redisUrl } from "../../support/needs.js"
import { waitFor } from "../../support/until.js"
import { makeJournal, runCli, startCli } from "./support.js"

const url = redisUrl()

const sh = (script: string, ...args: ReadonlyArray<string>) => ["--", "sh", "-c", script, ...args]

describe("dlock run", () => {
  it("`dlock run` passes on every environment variable, whatever its name", async () => {
    const env = { "spring.datasource.url": "it's\n\"two\" lines $HOME", "x-y": "", "--chdir": "/", go: "on" }
    const script = `console.log(JSON.stringify(process.env))`
    const { stdout } = await runCli(url, ["run", "cli/variables", "--", process.execPath, "-e", script], { env })
    const given = JSON.parse(stdout)
    assert.include(given, { ...env, DLOCK_KEY: "cli/variables" })
    assert.doesNotHaveAnyKeys(given, ["dlock_do", "dlock_line"])
  })

  it("`dlock run` passes on open descriptors, and arguments and variables that are not UTF-8", () => {
    const { file } = makeJournal()
    fs.writeFileSync(`${file}.in`, "input ")
    const script = `exec 5<"$1.in" 9>"$1"
      LATIN=$(printf 'v\\351')
      export LATIN
      "$NODE" "$CLI" run cli/inherited -- sh -c 'cat <&5 >&9; printf "%s %s" "$1" "$LATIN" >&9' sh "$(printf 'caf\\351')"`
    const env = { PATH: process.env["PATH"], REDIS_URL: url, NODE: process.execPath, CLI: inject("cli") }
    execFileSync("sh", ["-c", script, "sh", file], { env })
    assert.strictEqual(fs.readFileSync(file, "latin1"), "input café vé")
  })

  it("`dlock` accepts a key that begins with a dash after a separate `--`", async () => {
    const { code, stdout } = await runCli(url, ["run", "--", "-key", "--", "sh", "-c", "echo $DLOCK_KEY"])
    assert.deepStrictEqual([code, stdout], [0, "-key\n"])
    assert.match((await runCli(url, ["inspect", "--", "-key"])).stdout, /^lock "-key"/)
  })

  it("`dlock run` gives the command the key, a fencing token and stdin, and returns its exit code", async () => {
    const script = "read -r line; echo \"$DLOCK_KEY $DLOCK_FENCING_TOKEN $line $1\"; echo oops >&2; exit 7"
    const first = await runCli(url, ["run", "cli/env", ...sh(script, "", "a b")], { input: "sent\n" })
    const token = /^cli\/env (\d+) sent a b\n$/.exec(first.stdout)?.[1]
    assert.isDefined(token)
    assert.deepStrictEqual([first.code, first.stderr], [7, "oops\n"])
    const second = await runCli(url, ["run", "cli/env", ...sh("echo $DLOCK_FENCING_TOKEN")])
    assert.isAbove(Number(second.stdout), Number(token))
  })

  it("`dlock run` exits like a shell when the command is killed by a signal or does not exist", async () => {
    const killed = await runCli(url, ["run", "cli/killed", ...sh("kill -KILL $$")])
    assert.deepStrictEqual(killed, { code: 137, stdout: "", stderr: "" })
    assert.strictEqual((await runCli(url, ["run", "cli/none", "--", "no-such-command"])).code, 127)
  })

  it("`dlock run` forwards signals, and exits when the command does", async () => {
    const journal = makeJournal()
    const script =
      `trap 'echo hup >> "$0"' HUP; trap 'echo term >> "$0"; exit 5' TERM; echo go >> "$0"; while :; do sleep 0.01; done`
    const cli = startCli(url, ["run", "cli/signals", ...sh(script, journal.file)])
    await waitFor(() => journal.lines().length === 1)
    cli.kill("SIGHUP")
    await waitFor(() => journal.lines().length === 2)
    cli.kill("SIGTERM")
    assert.strictEqual((await cli.ended).code, 5)
    assert.deepStrictEqual(journal.lines(), ["go", "hup", "term"])
  })

  it("Ctrl-C in a terminal ends `dlock run` and the script that called it", async (context) => {
    needsLinux(context, "the options of `script`")
    const script = `"${process.execPath}" "${
      inject("cli")
    }" run cli/ctrl-c -- sh -c "echo go; exec sleep 60"; echo next`
    const terminal = spawn("script", ["-qefc", `bash -c '${script}; exit 0'`, "/dev/null"], {
      env: { ...process.env, REDIS_URL: url }
    })
    killOnExit(terminal)
    let printed = ""
    terminal.stdout.on("data", (text: Buffer) => {
      printed += text.toString()
    })
    const ended = new Promise((resolve) => terminal.once("close", resolve))
    await waitFor(() => printed.includes("go"))
    terminal.stdin.write("\x03")
    await ended
    assert.notInclude(printed, "next")
  })

  it("`dlock run` kills the processes that its command left behind before the next command runs", async () => {
    const journal = makeJournal()
    const leaveBehind = `(trap "" TERM; while :; do echo left >> "$0"; sleep 0.01; done) & sleep 0.1`
    const first = await runCli(url, ["run", "cli/left", "--ttl", "2s", ...sh(leaveBehind, journal.file)])
    assert.strictEqual(first.code, 0)
    const { length } = journal.lines()
    assert.isAbove(length, 0)
    await runCli(url, ["run", "cli/left", ...sh("sleep 0.1")])
    assert.strictEqual(journal.lines().length, length)
  })

  it("`dlock run` leaves the queue on a signal, and exits as a shell would", async () => {
    const holder = startCli(url, ["run", "cli/queue", "--", "sleep", "60"])
    const waiting = async () => JSON.parse((await runCli(url, ["inspect", "cli/queue", "--json"])).stdout).waiting
    await waitFor(async () => (await runCli(url, ["run", "cli/queue", "--wait", "0s", "--", "true"])).code === 75)
    const waiter = startCli(url, ["run", "cli/queue", "--", "true"])
    await waitFor(async () => await waiting() === 1)
    waiter.kill("SIGINT")
    assert.deepStrictEqual(await waiter.ended, { code: 130, stdout: "", stderr: "" })
    assert.strictEqual(await waiting(), 0)
    holder.kill("SIGTERM")
    assert.strictEqual((await holder.ended).code, 143)
  })

  it("`dlock run` admits as many commands as there are permits, and concurrent readers but no writer", async () => {
    const journal = makeJournal()
    const stay = sh(`echo in >> "$0"; sleep 60`, journal.file)
    const tryNow = async (...flags: ReadonlyArray<string>) =>
      (await runCli(url, ["run", "cli/kinds", ...flags, "--wait", "0s", "--", "true"])).code
    startCli(url, ["run", "cli/kinds", "--permits", "2", ...stay])
    startCli(url, ["run", "cli/kinds", "--read", ...stay])
    await waitFor(() => journal.lines().length === 2)
    assert.deepStrictEqual(
      await Promise.all([tryNow("--permits", "2"), tryNow("--permits", "1"), tryNow("--read"), tryNow("--write")]),
      [0, 75, 0, 75]
    )
  })
})

describe("an error is one line that says what to do", () => {
  const secret = "do-not-tell"
  const noServer = `redis://:${secret}@127.0.0.1:1`

  const told = async (code: number, words: RegExp, args: ReadonlyArray<string>, at = url) => {
    const ended = await runCli(at, args)
    assert.match(ended.stderr, /^dlock: [^\n]+\n$/)
    assert.match(ended.stderr, words)
    assert.notInclude(ended.stderr, secret)
    assert.deepStrictEqual([ended.code, ended.stdout], [code, ""])
  }

  it.each<[RegExp, ...Array<string>]>([
    [/"frob".*dlock --help/, "frob"],
    [/Put -- between.*dlock run .* -- /, "run", "k", "echo", "hi"],
    [/dlock run .* -- /, "run", "k", "ls", "-l"],
    [/command.*dlock run .* -- /, "run", "k"],
    [/duration like 30s/, "run", "k", "--ttl", "soon", "--", "true"],
    [/"90s" or "90ms"/, "run", "k", "--wait", "90", "--", "true"],
    [/--hold/, "run", "k", "--read", "--hold", "5m", "--", "true"],
    [/at least 1s/, "run", "k", "--ttl", "10ms", "--", "true"],
    [/only one of/, "run", "k", "--read", "--permits", "2", "--", "true"],
    [/empty/, "run", "", "--", "true"],
    [/key.*dlock inspect/, "inspect"],
    [/another --port/, "board", "--port", new URL(url).port]
  ])("A usage error exits with code 2 and a message that matches %s", (words, ...args) => told(2, words, args))

  it.each<[string, RegExp]>([
    [`http://:${secret}@localhost`, /redis:\/\//],
    [`redis://:${secret}@`, /redis:\/\/user/],
    [`redis+sentinel://:${secret}@localhost`, /name the primary/],
    [`redis+cluster://:${secret}@localhost,,`, /address/],
    [`redis+cluster://:${secret}%@localhost`, /%25/],
    [`redis://u:Pa@${secret}#1@localhost`, /--url or REDIS_URL.*Percent-encode/],
    [`redis+cluster://u:Pa@${secret}/1@localhost`, /Percent-encode/],
    [`redis+sentinel://u:Pa@${secret}/1@localhost/name`, /Percent-encode/],
    ["redis+cluster://localhost?sslmode=require", /asks for TLS with `sslmode`/]
  ])("The invalid url %s exits with code 2", (bad, words) => told(2, words, ["inspect", "k"], bad))

  it("`dlock` exits with code 69 for an unreachable server, a wrong password or the wrong kind of server", async () => {
    await told(69, /127\.0\.0\.1:1: .*--url or REDIS_URL/, ["inspect", "k"], noServer)
    await told(69, /127\.0\.0\.1:1: .*--url or REDIS_URL/, ["run", "k", "--", "true"], noServer)
    await told(69, /password.*REDIS_URL/, ["inspect", "k"], url.replace("//", `//u:${secret}@`))
    await told(69, /redis:\/\/host/, ["inspect", "k"], url.replace("redis:", "redis+cluster:"))
  })

  it("`dlock` takes valkey:// and options in the query", async () => {
    const typed = `${url.replace("redis:", "valkey:")}?connectTimeout=3000&tls=false`
    assert.strictEqual((await runCli(typed, ["run", "cli/query", "--", "true"])).code, 0)
  })

  it("`dlock` ignores the options of other clients, with one warning on stderr that quotes no value", async () => {
    const shared = `${url}?ssl_cert_reqs=none&client_name=${secret}&keepAlive=true`
    const { code, stderr, stdout } = await runCli(shared, ["run", "cli/shared", "--", "echo", "ran"])
    assert.deepStrictEqual([code, stdout], [0, "ran\n"])
    assert.match(
      stderr,
      /^dlock: warning: .*REDIS_URL.*: `ssl_cert_reqs`, `client_name`, `keepAlive`\. TLS is off\.\n$/
    )
  })

  it("`DEBUG=*` reaches the command, and does not make `dlock` print the password", async () => {
    const env = { DEBUG: "*" }
    const ran = await runCli(url, ["run", "cli/debug", ...sh("echo \"$DEBUG\"")], { env })
    assert.deepStrictEqual(ran, { code: 0, stdout: "*\n", stderr: "" })
    const refused = await runCli(url.replace("//", `//u:${secret}@`), ["inspect", "k"], { env })
    assert.strictEqual(refused.code, 69)
    assert.notInclude(refused.stderr, secret)
  })

  it("`dlock` prints an error as JSON with --json", async () => {
    const { stderr } = await runCli(noServer, ["inspect", "k", "--json"])
    const { _tag, message, reason } = JSON.parse(stderr)
    assert.deepStrictEqual([_tag, reason], ["BackendError", "Unreachable"])
    assert.include(message, "REDIS_URL")
    assert.notInclude(stderr, secret)
  })
})
