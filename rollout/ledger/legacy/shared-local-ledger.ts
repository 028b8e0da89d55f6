import type { LocalLedger } from '../local/ledger.ts'
import { genesis } from './apply.ts'
import type { LegacyValue } from './value.ts'

/**
 * fleetd 0.1 and 0.2 keep one local ledger for all apps. It stays with the app of its last plan, and the others start
 * from this one, which refuses the same plans and images.
 */
export const initialAfter = ({ group, voters, generation, nextToken, denied, overflow }: LegacyValue): LocalLedger => ({
  value: { ...genesis(group, voters), generation, nextToken, denied, ...(overflow && { overflow }) },
  plan: null,
})
