import { type FleetError, toFleetError } from '../../protocol/errors.ts'
import type { ApiClient } from '../connection/client.ts'

/**
 * How long requests fail at once after the daemon was lost. It doubles with each attempt. Otherwise each poll of the page
 * would start ssh anew.
 */
const RETRY_AFTER_MS = { first: 2_000, most: 30_000 }

type Closable = ApiClient & { close?(): Promise<void> }

const isLoss = ({ code }: FleetError): boolean => code === 'unavailable' || code === 'timeout'

/**
 * A client for a command that outlives its connection. When the daemon stops answering, later requests use a new client
 * from `open`, which may choose another host of the context. No request is sent twice.
 */
export function reconnecting(
  first: Closable,
  open: () => Closable,
  warn: (text: string) => void,
): ApiClient & AsyncDisposable {
  let client = first
  let outage: { readonly error: FleetError; readonly waitMs: number; readonly retryAt: number } | undefined
  let isClosed = false
  let checking: Promise<void> | undefined

  /** A daemon reports the loss of its peers with the same codes, so ask whether it answers for itself. */
  async function check(): Promise<void> {
    const error = await client.call('GET /v1/info').then(() => undefined, toFleetError)
    if (isClosed) return
    if (error !== undefined && outage === undefined) warn(`${error.message}; trying again while the page is open`)
    const waitMs = outage === undefined ? RETRY_AFTER_MS.first : Math.min(2 * outage.waitMs, RETRY_AFTER_MS.most)
    outage = error && { error, waitMs, retryAt: performance.now() + waitMs }
    if (error !== undefined) await client.close?.()
  }
  const startCheck = (): Promise<void> => (checking ??= check().finally(() => (checking = undefined)))

  async function current(): Promise<ApiClient> {
    if (outage !== undefined && !isClosed && checking === undefined && performance.now() >= outage.retryAt) {
      client = open()
      await startCheck()
    }
    if (outage !== undefined) throw outage.error
    return client
  }

  function failed(used: ApiClient, error: unknown): never {
    if (used === client && outage === undefined && isLoss(toFleetError(error))) void startCheck()
    throw error
  }

  async function withClient<T>(work: (client: ApiClient) => Promise<T>): Promise<T> {
    const used = await current()
    return work(used).catch(error => failed(used, error))
  }

  return {
    get address() {
      return client.address
    },
    call: (name, ...input) => withClient(used => used.call(name, ...input)),
    stream: (name, input, onUpdate) => withClient(used => used.stream(name, input, onUpdate)),
    download: (name, input) => withClient(used => used.download(name, input)),
    tunnel: node => withClient(used => used.tunnel(node)),
    async *updates(name, input, until) {
      const used = await current()
      try {
        yield* used.updates(name, input, until)
      } catch (error) {
        if (until?.aborted === true) throw error
        failed(used, error)
      }
    },
    async [Symbol.asyncDispose]() {
      isClosed = true
      await client.close?.()
    },
  }
}
