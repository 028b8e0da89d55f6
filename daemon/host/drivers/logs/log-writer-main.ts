// The log writer: one process that copies the output of all of a daemon's programs from their pipes to their logs. A
// separate process lets the programs keep writing while the daemon is down or busy. It takes requests on descriptor 3,
// one line of JSON each, and exits when the daemon has closed that and no pipe is left.
import { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { startCopy } from './pipe-copy.ts'
import type { WriterReply, WriterRequest } from './shared-writer.ts'

// Ignore stop signals, so that the programs' last lines survive a host shutdown.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => undefined)

async function answer({ id, copy }: WriterRequest): Promise<WriterReply> {
  try {
    return { id, pid: copy === undefined ? process.pid : await startCopy(copy) }
  } catch (error) {
    return { id, error: (error as Error).message }
  }
}

// The daemon may die at any moment, which is no reason to stop.
const daemon = new Socket({ fd: 3 }).on('error', () => undefined)
createInterface({ input: daemon })
  .on('error', () => undefined)
  .on('line', line => void answer(JSON.parse(line)).then(reply => daemon.write(`${JSON.stringify(reply)}\n`)))
