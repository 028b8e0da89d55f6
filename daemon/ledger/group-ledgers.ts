import { createLedgerCache, type LedgerCache, type LedgerCacheInit } from './cache.ts'
import { createLedgerNews, type LedgerNews, type LedgerNewsInit } from './news.ts'
import type { Plans } from './plans.ts'
import { createRegisters, type Registers, type RegistersInit } from './registers.ts'

export interface GroupLedgerParts {
  readonly registers: Registers
  readonly news: LedgerNews
  readonly cache: LedgerCache
}

export type GroupLedgerPartsInit = Omit<RegistersInit, 'cache' | 'plans'> &
  Pick<LedgerNewsInit, 'hasHadPeers'> &
  Pick<LedgerCacheInit, 'onValue'> & { readonly plans: Pick<Plans, 'get'> }

/** Connects the three parts that reach the ledgers of all groups. Each calls the others. */
export function createGroupLedgerParts(init: GroupLedgerPartsInit): GroupLedgerParts {
  const registers: Registers = createRegisters({
    ...init,
    plans: { get: init.plans.get, isCurrent: plan => cache.isCurrent(plan) },
    cache: {
      read: (group, signal) => cache.read(group, signal),
      witness: (state, signal) => news.witness(state, signal),
      known: group => cache.known(group),
      announce: value => cache.announce(value),
      verifySoon: group => cache.verifySoon(group),
    },
  })
  const news: LedgerNews = createLedgerNews({ ...init, registers, known: group => cache.known(group) })
  const cache: LedgerCache = createLedgerCache({ ...init, registers, news })
  return { registers, news, cache }
}
