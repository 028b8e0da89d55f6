import type { LocalLedger } from '../local/ledger.ts'
import { genesis } from './apply.ts'
import type { LegacyValue } from './value.ts'

/**
 * Derives the starting state for per-app local ledgers from the single local ledger of fleetd 0.1 and 0.2, so that the
 * same plans and images stay refused. The app with the most recent plan continues with the old ledger instead.
 */
export const initialAfter = ({ group, voters, generation, nextToken, denied, overflow }: LegacyValue): LocalLedger => ({
  value: { ...genesis(group, voters), generation, nextToken, denied, ...(overflow && { overflow }) },
  plan: null,
})
