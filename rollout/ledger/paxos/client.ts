import type { LedgerAction, LedgerValue } from '../state/value.ts'
import { changeFor, lingerMs, nextWrite, type Waiting } from './batch.ts'
import type { ProposerOutcome } from './messages.ts'
import type { Prepared } from './proposer-phases.ts'
import { CANCELLED, type ProposerHost, runProposer } from './run-proposer.ts'

export interface LedgerClient {
  /**
   * Proposes one action. A null action is a read, which waits in the same queue as proposals. The client makes one
   * write at a time, because concurrent writes would preempt each other. `signal` also cancels a request that is still
   * queued.
   */
  propose(action: LedgerAction | null, signal: AbortSignal): Promise<ProposerOutcome>
  /** Reads from a quorum. The result is a committed value that includes every write committed before the call. */
  read(signal: AbortSignal): Promise<ProposerOutcome>
}

export interface LedgerClientInit extends ProposerHost {
  /** The last known value, which decides how proposals are batched. */
  readonly known: () => LedgerValue | undefined
}

interface Request extends Waiting {
  isSuspect?: boolean
  readonly since: number
  readonly signal: AbortSignal
  finish(outcome: ProposerOutcome): void
}

/** Queues a node's proposals, and writes them in batches. */
export function createLedgerClient(init: LedgerClientInit): LedgerClient {
  const waiting = new Set<Request>()
  let running: { readonly requests: readonly Request[]; readonly cancel: AbortController } | undefined
  let prepared: Prepared | undefined
  let timer: NodeJS.Timeout | undefined

  function advance(): void {
    clearTimeout(timer)
    if (running !== undefined || waiting.size === 0) return
    const requests = nextWrite([...waiting], init.known())
    const [oldest] = waiting
    const waitMs = oldest!.since + lingerMs(requests, waiting.size, init.known()) - init.now()
    if (waitMs > 0) timer = setTimeout(advance, waitMs)
    else void write(requests)
  }

  async function write(requests: readonly Request[]): Promise<void> {
    const cancel = new AbortController()
    running = { requests, cancel }
    for (const request of requests) waiting.delete(request)
    const isWithdrawn = (action: LedgerAction): boolean => {
      // An action that the proposer inserted itself (see `withoutDenial`) has no caller, and is never withdrawn.
      const callers = requests.filter(request => request.action === action)
      return callers.length > 0 && callers.every(({ signal }) => signal.aborted)
    }
    const result = await runProposer(init, { action: changeFor(requests), prepared, isWithdrawn }, cancel.signal)
    prepared = result.prepared
    running = undefined
    const [first] = result.outcomes
    const writers = requests.filter(({ action }) => action !== null)
    for (const request of requests) {
      if (first!.type === 'no-quorum' && requests.length > 1 && !request.signal.aborted) {
        request.isSuspect = true
        waiting.add(request)
      } else if (request.action !== null) request.finish(result.outcomes[writers.indexOf(request)]!)
      else request.finish(first!.type === 'refused' ? { type: 'committed', value: first!.value } : first!)
    }
    // Defer the next write until the callers have seen the new value.
    setImmediate(advance)
  }

  return {
    propose: (action, signal) =>
      new Promise(resolve => {
        if (signal.aborted) return resolve({ type: 'no-quorum', reason: CANCELLED })
        const giveUp = (): void => {
          const isLast = running?.requests.includes(request) && running.requests.every(each => each.signal.aborted)
          // If all callers have given up, cancel the write and return its outcome, which names the voters that failed.
          if (isLast === true) return running!.cancel.abort()
          waiting.delete(request)
          request.finish({ type: 'no-quorum', reason: CANCELLED })
        }
        const finish = (outcome: ProposerOutcome): void => {
          signal.removeEventListener('abort', giveUp)
          resolve(outcome)
        }
        const request: Request = { action, since: init.now(), signal, finish }
        signal.addEventListener('abort', giveUp, { once: true })
        waiting.add(request)
        advance()
      }),
    read: async signal => (await runProposer(init, { action: null }, signal)).outcomes[0]!,
  }
}
