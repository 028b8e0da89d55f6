import { type CommandEnd, runCommand } from '../../base/command.ts'
import { describeCommandEnd } from '../drivers/index.ts'

/** How many leading bytes of stdout are kept. The value matches the size limit of a query response. */
export const MAX_STDOUT_BYTES = 64 * 1024
/** How much of the end of stderr is kept for the log. */
const STDERR_TAIL_BYTES = 4 * 1024

export interface ScriptRun {
  readonly script: string
  readonly variables: Readonly<Record<string, string>>
  readonly stdin: Uint8Array
  /** Milliseconds until the script's process group is killed. */
  readonly timeout: number
  readonly signal: AbortSignal
}

export interface ScriptResult {
  readonly ended: CommandEnd
  readonly ok: boolean
  /** How the script ended, with the last line of stderr. */
  readonly reason: string
  readonly stdout: Uint8Array
  /** How many bytes of stdout were discarded beyond MAX_STDOUT_BYTES. */
  readonly cut: number
}

/** Runs a script once, in the daemon's working directory. Never throws. */
export async function runScript({ script, variables, stdin, timeout, signal }: ScriptRun): Promise<ScriptResult> {
  const kept: Buffer[] = []
  let bytes = 0
  let stderr = Buffer.alloc(0)
  const run = { cwd: process.cwd(), timeout }
  const ended = await runCommand({
    ...run,
    command: script,
    env: variables,
    signal,
    stdin,
    onOutput(stream, chunk) {
      if (stream === 'stderr') {
        stderr = Buffer.concat([stderr, chunk]).subarray(-STDERR_TAIL_BYTES)
        return
      }
      if (bytes < MAX_STDOUT_BYTES) kept.push(chunk.subarray(0, MAX_STDOUT_BYTES - bytes))
      bytes += chunk.length
    },
  })
  const lastLine = stderr.toString('utf8').trimEnd().split('\n').at(-1) ?? ''
  const why = describeCommandEnd(ended, run)
  return {
    ended,
    ok: ended.end === 'exited' && ended.code === 0,
    reason: lastLine === '' ? why : `${why}: ${lastLine}`,
    stdout: Buffer.concat(kept),
    cut: Math.max(0, bytes - MAX_STDOUT_BYTES),
  }
}
