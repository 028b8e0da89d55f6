import type { LocalLedger } from '../local/ledger.ts'
import { genesis, type SingleRolloutValue } from '../single-rollout/value.ts'

/**
 * Derives the starting state for per-app local ledgers from the single local ledger of fleetd 0.1 and 0.2. Plans and
 * images that the old ledger refused stay refused. The app with the most recent plan does not use this state: it
 * continues with the old ledger.
 */
export const initialAfter = ({
  group,
  voters,
  generation,
  nextToken,
  denied,
  overflow,
}: SingleRolloutValue): LocalLedger => ({
  value: { ...genesis(group, voters), generation, nextToken, denied, ...(overflow && { overflow }) },
  plan: null,
})
