import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { Downtime } from './downtime.ts'

/** The time limits for the steps of a shutdown, which must proceed even if hooks or programs hang. */
const DRAIN_TIMEOUT_MS = 120_000
const HALT_TIMEOUT_MS = 180_000

/** Drains the host, then stops its programs. Resolves with the error messages from both steps. */
export async function shutDown(
  downtime: Pick<Downtime, 'commit' | 'drain' | 'halt' | 'waitingFor'>,
  onStep: (step: string) => void,
): Promise<readonly string[]> {
  downtime.commit()
  onStep('withdrawing services and running drain hooks')
  const undrained = (await unlessAborted(downtime.drain(), timeLimit(DRAIN_TIMEOUT_MS))) ?? [
    `the drain did not end within ${DRAIN_TIMEOUT_MS / 1000} s: ${downtime.waitingFor()}`,
  ]
  onStep('stopping programs')
  const unstopped = (await unlessAborted(downtime.halt(), timeLimit(HALT_TIMEOUT_MS))) ?? [
    `the programs did not stop within ${HALT_TIMEOUT_MS / 1000} s`,
  ]
  return [...undrained, ...unstopped]
}
