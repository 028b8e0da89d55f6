// The process that copies a program's output from standard input to its log:
// `fleetd-log-writer.js PATH [--new-run] [--trial TRIAL_LOG]`. A separate process lets the program keep writing while
// the daemon is down or busy.
import { readSync } from 'node:fs'
import { LogWriter } from './log-writer.ts'
import { TrialWriter } from './trial-log.ts'

/** The size of the read buffer, equal to the default capacity of a pipe. */
const READ_BYTES = 64 * 1024

// Ignore stop signals and exit only at end of input, so that the program's last lines survive a host shutdown.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined)

const [path = '', ...flags] = process.argv.slice(2)
const trial = flags.includes('--trial') ? new TrialWriter(path, flags.at(-1)!) : undefined

async function takeOver(): Promise<LogWriter> {
  const writer = await LogWriter.open(path, flags.includes('--new-run'))
  if (trial !== undefined) await writer.write(trial.takeRest())
  return writer
}

let writer = trial === undefined ? await takeOver() : undefined
const buffer = Buffer.allocUnsafeSlow(READ_BYTES)
for (let length = readSync(0, buffer); length > 0; length = readSync(0, buffer)) {
  if (writer === undefined && !trial!.isOnTrial()) writer = await takeOver()
  await (writer ?? trial!).write(buffer.subarray(0, length))
}
trial?.flush()
