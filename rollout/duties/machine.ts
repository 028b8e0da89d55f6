import type { Random } from '../../protocol/index.ts'
import type { ProposerOutcome } from '../ledger/paxos/messages.ts'
import type { LedgerValue, PlanLookup } from '../ledger/state/value.ts'
import type { Clocks, Duty, DutyEffect, Fleet } from './duty.ts'
import { failover } from './failover.ts'
import { leases } from './leases.ts'
import { lostRuns } from './lost-runs.ts'
import { reclaim } from './reclaim.ts'
import { recordData } from './record-data.ts'
import { DutyScheduler, type Situation } from './scheduler.ts'
import { skip } from './skip.ts'
import { soak } from './soak.ts'
import { stacks } from './stacks.ts'
import { stall } from './stall.ts'

export const GROUP_DUTIES: readonly Duty[] = [
  soak,
  stall,
  skip,
  reclaim,
  failover,
  leases,
  recordData,
  lostRuns,
  stacks,
]
/** A ledger that a host keeps alone has no other hosts to lose. */
export const LOCAL_DUTIES: readonly Duty[] = [soak, stall]

export type DutyInput =
  | { readonly type: 'wake' }
  /** The newest known value. Send it again when the policy changes or one of its plans arrives. */
  | { readonly type: 'ledger'; readonly value: LedgerValue; readonly plans: PlanLookup }
  | { readonly type: 'loaded'; readonly duty: string }
  /** Send the value in the outcome first, if it is new. */
  | { readonly type: 'answered'; readonly duty: string; readonly outcome: ProposerOutcome }

export interface Duties {
  step(now: Clocks, input: DutyInput): DutyEffect[]
}

/** Runs this node's duties for one ledger. */
export function createDuties(duties: readonly Duty[], fleet: Fleet, random: Random): Duties {
  const schedulers = duties.map(duty => new DutyScheduler(duty, random))
  const schedulerOf = (name: string): DutyScheduler => schedulers.find(({ duty }) => duty.name === name)!
  let ledger: Pick<Situation, 'value' | 'plans'> | undefined
  let wakeAt = Number.POSITIVE_INFINITY

  function handle(situation: Situation, input: DutyInput): DutyEffect[] {
    switch (input.type) {
      case 'ledger':
        for (const scheduler of schedulers) scheduler.observe(situation)
        return []
      case 'wake':
        wakeAt = Number.POSITIVE_INFINITY
        return schedulers.flatMap(scheduler => scheduler.wake(situation))
      case 'loaded':
        return schedulerOf(input.duty).loaded(situation)
      case 'answered':
        return schedulerOf(input.duty).answered(situation, input.outcome)
    }
  }

  return {
    step(now, input) {
      if (input.type === 'ledger') ledger = { value: input.value, plans: input.plans }
      if (ledger === undefined) return []
      const effects = handle({ ...fleet, ...ledger, now }, input)
      const at = Math.min(...schedulers.map(scheduler => scheduler.wakeAt))
      if (at === wakeAt || !Number.isFinite(at)) return effects
      wakeAt = at
      return [...effects, { type: 'wakeAt', at }]
    },
  }
}
