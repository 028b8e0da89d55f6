import type { LocalLedger } from '../local/ledger.ts'
import { genesis } from './apply.ts'
import type { LegacyValue } from './value.ts'

/**
 * Derives the initial per-app local ledger from the single one that fleetd 0.1 and 0.2 share between all apps. The
 * result refuses the same plans and images. The app of the last plan keeps the shared ledger itself.
 */
export const initialAfter = ({ group, voters, generation, nextToken, denied, overflow }: LegacyValue): LocalLedger => ({
  value: { ...genesis(group, voters), generation, nextToken, denied, ...(overflow && { overflow }) },
  plan: null,
})
