// Runs programs in the background. None of them outlives the script.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { until } from "./waiting.mjs"

const processes = new Set()
const directories = []

/** A program that can be started again once it has ended. */
export class Process {
  /** What the program has written to stdout and stderr since its last start. */
  output = ""
  /** Resolves to the exit code and the signal. */
  ended
  #options
  #child
  #isRunning = false

  /** The options are those of `spawn`, but `env` is empty by default. With `detached`, signals also reach the program's children. */
  constructor(command, options = {}) {
    this.command = command
    this.#options = options
  }

  start() {
    assert.ok(!this.#isRunning, `${this.command.join(" ")} is already running`)
    const [program, ...args] = this.command
    const child = spawn(program, args, { env: {}, ...this.#options, stdio: ["ignore", "pipe", "pipe"] })
    this.#child = child
    this.#isRunning = true
    this.output = ""
    this.ended = once(child, "close").finally(() => (this.#isRunning = false))
    for (const pipe of [child.stdout, child.stderr]) pipe.setEncoding("utf8").on("data", (text) => (this.output += text))
    // tests/kit/rust/program.rs looks for false alarms there.
    child.stderr.on("data", (text) => this.#isRunning && process.stderr.write(text))
    processes.add(this)
    return this
  }

  /** Waits until the output matches, and returns the match. Fails at once if the program ends first. */
  prints(pattern) {
    const mustLive = () => assert.ok(this.#isRunning, `${this.command.join(" ")} ended:\n${this.output}`)
    return until(() => this.output.match(pattern) ?? mustLive(), { explain: () => `${pattern}\n${recentOutput()}` })
  }

  signal(name, { withChildren = this.#options.detached } = {}) {
    if (withChildren) process.kill(-this.#child.pid, name)
    else this.#child.kill(name)
  }

  /** Ends the program as a crash does, if it is running. */
  kill() {
    if (this.#isRunning) this.signal("SIGKILL")
    this.#isRunning = false
    return this.ended
  }
}

/** The end of each program's output, for the message of a failure. */
export const recentOutput = () => [...processes].map(({ output }) => output.slice(-2000)).join("\n")

/** Running programs keep a script from ending, so call this after its last test. */
export const killAll = () => Promise.all([...processes].map((each) => each.kill()))

/** A temporary directory, which is removed when the script ends. */
export function scratch(prefix) {
  directories.push(mkdtempSync(join(tmpdir(), prefix)))
  return directories.at(-1)
}

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1))
process.on("exit", () => {
  killAll()
  for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 10 })
})
