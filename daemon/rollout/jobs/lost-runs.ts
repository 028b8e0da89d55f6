import { type LedgerValue, lostRuns, type RunWatch, watchRuns } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { pause, withDeadline } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'

const INTERVAL_MS = 1_000
const PROPOSE_TIMEOUT_MS = 10_000
/** The delay between successive voters' attempts to end a lost run, so that their proposals do not conflict. */
const TURN_MS = 2_000

/** Runs on ledger voters, and ends the job runs whose hosts can no longer report a result. */
export interface LostRuns {
  observe(value: LedgerValue): void
  stop(): void
}

export function watchForLostRuns(
  { network, directory, log }: Pick<NodeContext, 'network' | 'directory' | 'log'>,
  ledger: Pick<Ledger, 'known' | 'propose'>,
): LostRuns {
  const stopping = new AbortController()
  const { signal } = stopping
  const watched = new Set<string>()

  async function endLost(value: LedgerValue, seen: RunWatch, watchedMs: number): Promise<void> {
    const { group, voters } = value
    for (const action of lostRuns(value, seen, watchedMs - TURN_MS * voters.indexOf(network.self), wallClock())) {
      const { app, job, node } = action
      const outcome = await withDeadline(signal, PROPOSE_TIMEOUT_MS, limit => ledger.propose(group, action, limit))
      if (outcome.type === 'committed')
        log.warn(
          { group, app, job, event: 'job-lost' },
          `the outcome of job ${job} of app ${app} is unknown: ${directory.find(node)?.name ?? node} has not reported it`,
        )
    }
  }

  async function watch(group: string): Promise<void> {
    watched.add(group)
    let seen: RunWatch | undefined = new Map()
    // Count intervals instead of reading a clock, so that time this voter spent suspended is not counted against a
    // host.
    for (let watchedMs = 0; !signal.aborted; watchedMs += INTERVAL_MS) {
      const value = ledger.known(group)
      if (value?.voters.includes(network.self) !== true) break
      seen = watchRuns(seen, value, directory.find, watchedMs)
      if (seen === undefined) break
      await endLost(value, seen, watchedMs).catch(error =>
        log.debug(
          { group, err: error },
          'failed to mark a job run as lost after its host stopped reporting; will retry',
        ),
      )
      await pause(INTERVAL_MS, signal)
    }
    watched.delete(group)
  }

  return {
    observe: ({ group }) => void (watched.has(group) || watch(group)),
    stop: () => stopping.abort(),
  }
}
