import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { type DataProgress, type DataResult, FleetError } from '../../../protocol/index.ts'
import { type RunReply, type RunRequest, runData } from '../../../protocol/rollouts/run-session.ts'
import type { DataClient } from '../../data/index.ts'

const PROGRESS_EVERY_MS = 250

/** The host's end of a session of `fleetctl data`. The work goes on when the client has gone. */
export async function serveData(
  carryOut: (client: DataClient) => Promise<DataResult>,
  {
    key,
    requests,
    send,
  }: { key: Uint8Array | null; requests: AsyncIterable<RunRequest>; send(reply: RunReply): Promise<void> },
  closed: AbortController,
): Promise<RunReply> {
  const gone = (): FleetError => new FleetError('unavailable', 'the client has disconnected')
  const input = new PassThrough().on('error', () => undefined)
  const ended = new AbortController()
  const passInput = async (): Promise<void> => {
    for await (const request of requests) {
      if (request.type === 'end-of-input') input.end()
      else if (request.type === 'stdin' && input.writable && !input.write(request.data))
        await once(input, 'drain', { signal: ended.signal }).catch(() => undefined)
    }
  }
  closed.signal.addEventListener('abort', () => input.writableEnded || input.destroy(gone()))
  void passInput()
    .catch(() => undefined)
    .then(() => closed.abort())
  const tell = (reply: RunReply): void => void (closed.signal.aborted || send(reply).catch(() => undefined))
  let last = { step: '', at: 0 }
  try {
    const result = await carryOut({
      key,
      report(progress: DataProgress) {
        if (progress.step === last.step && performance.now() - last.at < PROGRESS_EVERY_MS) return
        last = { step: progress.step, at: performance.now() }
        tell({ type: 'progress', progress })
      },
      input() {
        tell({ type: 'started' })
        return input
      },
      async output(bytes) {
        for (const data of runData(bytes)) {
          if (closed.signal.aborted) throw gone()
          await send({ type: 'stdout', data }).catch(() => Promise.reject(gone()))
        }
      },
    })
    return { type: 'done', result }
  } finally {
    input.destroy()
    ended.abort()
  }
}
