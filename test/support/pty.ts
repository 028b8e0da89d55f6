import { spawn } from 'node:child_process'
import { stripVTControlCharacters } from 'node:util'
import { eventually } from './wait.ts'

/** A program that runs in a pseudo-terminal. */
export interface Pty {
  /** Sends keyboard input. */
  type(text: string): void
  /** The output so far, with escape sequences or as plain text. */
  raw(): string
  text(): string
  /** Waits until the output since the last call matches `pattern`, and returns that output. */
  until(pattern: RegExp): Promise<string>
  /** Waits for the program to exit, and returns its exit code. */
  ended(): Promise<number | null>
  close(): void
}

/** Runs a shell command in a terminal of the given width, using util-linux's `script`. */
export function openPty(command: string, { columns = 80, env = {} as NodeJS.ProcessEnv } = {}): Pty {
  const child = spawn(
    'script',
    ['--quiet', '--flush', '--return', '--command', `stty cols ${columns} rows 40; ${command}`, '/dev/null'],
    { stdio: ['pipe', 'pipe', 'inherit'], env: { PATH: process.env.PATH, TERM: 'xterm', ...env } },
  )
  let raw = ''
  let seen = 0
  child.stdout.on('data', (part: Buffer) => {
    raw += part
  })
  child.stdin.on('error', () => undefined) // the program has ended
  const ended = new Promise<number | null>((done, fail) => child.once('close', done).once('error', fail))
  return {
    type: text => void child.stdin.write(text),
    raw: () => raw,
    text: () => stripVTControlCharacters(raw),
    async until(pattern) {
      const fresh = (): string => stripVTControlCharacters(raw.slice(seen))
      const found = await eventually(`${pattern} from ${command}`, () => pattern.test(fresh()) && fresh(), {
        seconds: 20,
        everyMs: 20,
        seen: fresh,
      })
      seen = raw.length
      return found
    },
    ended: () => ended,
    close: () => void child.kill('SIGKILL'),
  }
}
