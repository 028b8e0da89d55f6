import { createInterface } from 'node:readline'
import type { Duplex } from 'node:stream'
import { FleetError } from '../../../protocol/index.ts'
import { helperCommand } from '../../host/drivers/index.ts'
import type { DataContext } from '../context.ts'
import { endingWithDaemon, start, unconfined } from '../programs.ts'
import { diskIsFull, roomAt } from '../room.ts'
import type { CopyJob, CopyReport, Destination, PassRequest, PassResult } from './messages.ts'

/** The daemon's end of a copying process. */
export interface Copier {
  /** What a process that sends or receives exchanges with the other host's. */
  readonly peer: Duplex | undefined
  /** Resolves when the next pass has ended. Without `request`, the process makes that pass by itself. */
  pass(request?: PassRequest, onProgress?: (bytes: number) => void): Promise<PassResult>
}

export const destinationAt = async (context: DataContext, path: string): Promise<Destination> => ({
  path,
  reserveBytes: (await roomAt(context, path)).reserveBytes,
  unconfined: unconfined(),
})

/** Gives `work` a copying process, which has ended when this settles. */
export async function withCopier<T>(
  context: Pick<DataContext, 'hostName'>,
  job: CopyJob,
  signal: AbortSignal,
  work: (copier: Copier) => Promise<T>,
): Promise<T> {
  const done = new AbortController()
  const { child, ended } = await start({
    name: 'the copying process',
    command: endingWithDaemon([...helperCommand('fleetd-copy.js'), JSON.stringify(job)]),
    stdio: job.type === 'send' || job.type === 'receive' ? ['pipe', 'pipe', 'pipe', 'pipe'] : ['pipe', 'pipe', 'pipe'],
    signal: AbortSignal.any([signal, done.signal]),
  })
  const output = createInterface({ input: child.stdout! })
  const lines = output[Symbol.asyncIterator]()
  child.once('close', () => output.close())
  const pass: Copier['pass'] = async (request, onProgress) => {
    if (request !== undefined) child.stdin!.write(`${JSON.stringify(request)}\n`)
    for (;;) {
      const line = await lines.next()
      if (line.done) throw await ended.then(() => new FleetError('internal', 'the copying process ended early'))
      const report = JSON.parse(line.value) as CopyReport
      if (report.type === 'done') return report.result
      if (report.type === 'progress') onProgress?.(report.bytes)
      else
        throw report.code === 'ENOSPC'
          ? diskIsFull(context)
          : new FleetError('unavailable', `cannot copy ${report.message}`)
    }
  }
  try {
    return await work({ pass, peer: child.stdio[3] as Duplex | undefined })
  } finally {
    done.abort()
    child.stdio[3]?.destroy()
    await ended.catch(() => undefined)
  }
}
