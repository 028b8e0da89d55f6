import { StringDecoder } from 'node:string_decoder'
import type { Logger } from 'pino'
import { type CommandEnd, type CommandRun, runCommand, type Shell } from '../../base/command.ts'
import { redactEnd, SECRET_CONTEXT_BYTES } from '../../base/redaction.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { CommonConfig } from './config.ts'
import type { HookAnswer } from './driver.ts'

const BUSY = 75 // EX_TEMPFAIL, sysexits.h
const BUSY_RETRY_MS = 1_000
/** How much of the end of a hook's output is kept. */
const OUTPUT_TAIL_CHARS = 4 * 1024

export type HookRun = Omit<CommandRun, 'stdin' | 'onOutput'>

/** Runs a command line and reports how it ended. Kills the rest of its process group. Throws only if `execute` does. */
export async function runHook(
  run: HookRun,
  execute: typeof runCommand = runCommand,
): Promise<HookAnswer & { readonly output: string }> {
  const kept = OUTPUT_TAIL_CHARS + (run.redact === undefined ? 0 : SECRET_CONTEXT_BYTES)
  let lines = ''
  // Merge stdout and stderr by whole lines, so that interleaving cannot split a secret and defeat redaction.
  const unfinished = { stdout: '', stderr: '' }
  const decoders = { stdout: new StringDecoder('utf8'), stderr: new StringDecoder('utf8') }
  const ended = await execute({
    ...run,
    onOutput(stream, chunk) {
      const text = unfinished[stream] + decoders[stream].write(chunk)
      const end = text.lastIndexOf('\n') + 1
      lines = (lines + text.slice(0, end)).slice(-kept)
      unfinished[stream] = text.slice(end).slice(-kept)
    },
  })
  const output = redactEnd(
    lines + unfinished.stdout + unfinished.stderr,
    OUTPUT_TAIL_CHARS,
    run.redact ?? (text => text),
  )
  const lastLine = output.trimEnd().split('\n').at(-1) ?? ''
  const why = describeCommandEnd(ended, run)
  return { answer: answerOf(ended), reason: lastLine === '' ? why : `${why}: ${lastLine}`, output }
}

/** Runs a layer's hook and logs the result. `ok` if the hook is not configured. */
export async function runLayerHook(
  name: 'ready' | 'drain' | 'undrain',
  hooks: CommonConfig['hooks'],
  shell: Shell & Pick<HookRun, 'signal'>,
  log: Logger,
): Promise<HookAnswer> {
  const command = hooks[name]
  if (command === undefined) return { answer: 'ok', reason: `there is no ${name} hook` }
  const { answer, reason, output } = await runHook({ command, ...shell, timeout: hooks.timeout })
  log[answer === 'failed' ? 'warn' : 'info']({ hook: name, answer, output }, `hook ${name}: ${reason}`)
  return { answer, reason: `hook ${name}: ${reason}` }
}

/** Runs the drain hook of a program that stops whatever it answers. Retries while it is busy, within one timeout. */
export async function drainWithin(
  timeoutMs: number,
  signal: AbortSignal,
  hook: (limit: AbortSignal) => Promise<HookAnswer>,
): Promise<void> {
  const limit = timeLimit(timeoutMs, signal)
  while (!limit.aborted && (await hook(limit)).answer === 'busy') await pause(BUSY_RETRY_MS, limit)
  signal.throwIfAborted()
}

function answerOf(ended: CommandEnd): HookAnswer['answer'] {
  if (ended.end !== 'exited') return 'failed'
  return ended.code === 0 ? 'ok' : ended.code === BUSY ? 'busy' : 'failed'
}

/** Describes how a command ended, for use after "NAME: " in a message. */
export function describeCommandEnd(ended: CommandEnd, { timeout, cwd }: { timeout: number; cwd: string }): string {
  switch (ended.end) {
    case 'exited':
      return ended.code === null ? `killed by ${ended.by}` : `exit ${ended.code}`
    case 'timeout':
      return `timed out after ${timeout / 1000} s`
    case 'cancelled':
      return 'cancelled'
    case 'not-run':
      return `failed to start in ${cwd}: ${ended.error.message}`
    default:
      return ended satisfies never
  }
}
