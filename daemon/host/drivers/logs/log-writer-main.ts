// The process that copies a program's output from standard input to its log: `fleetd-log-writer.js PATH [--new-run]`. A
// separate process lets the program keep writing while the daemon is down or busy.
import { readSync } from 'node:fs'
import { LogWriter } from './log-writer.ts'

/** The size of the read buffer, equal to the default capacity of a pipe. */
const READ_BYTES = 64 * 1024

// Ignore stop signals and exit only at end of input, so that the program's last lines survive a host shutdown.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined)

const writer = await LogWriter.open(process.argv[2]!, process.argv[3] === '--new-run')
const buffer = Buffer.allocUnsafeSlow(READ_BYTES)
for (let length = readSync(0, buffer); length > 0; length = readSync(0, buffer))
  await writer.write(buffer.subarray(0, length))
