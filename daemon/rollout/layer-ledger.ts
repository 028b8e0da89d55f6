import { isDeepStrictEqual } from 'node:util'
import { LIMITS, type Millis, toFleetError } from '../../protocol/index.ts'
import { isOfHost, type ReplacementEffect, type ReplacementInput } from '../../rollout/index.ts'
import { pause } from '../base/time-limit.ts'
import type { LayerNotes } from './layer-audit.ts'
import type { LayerInit, Standing } from './layer-init.ts'

type Effect<Type extends ReplacementEffect['type']> = Extract<ReplacementEffect, { type: Type }>

type Fact = Effect<'already' | 'unwell'>

/** How long after no quorum was found it is told again. Milliseconds. */
const TELL_AGAIN = 30_000

/** What a layer asks of the ledger that its host goes by, and tells it: again and again, for as long as the ledger is not known to have heard it. */
export interface LayerLedger {
  askPermit(renewing: boolean): Promise<ReplacementInput>
  /** What a quorum says of this permit now. */
  reread(token: number | null, asked: Millis): Promise<ReplacementInput>
  giveBack(release: Effect<'release'>): Promise<ReplacementInput>
  /** How this node does, until a quorum has heard it; something newer takes its place. */
  tell(fact: Fact): Promise<undefined>
}

export function createLayerLedger(
  init: LayerInit,
  standing: Readonly<Standing>,
  notes: LayerNotes,
  signal: AbortSignal,
): LayerLedger {
  const { layer, node, zone, driver, ledger, now, log } = init
  /** The permit that was last said to go back. */
  let said: number | undefined
  /** What the ledger has not heard yet. */
  let untold: Fact | undefined
  return {
    async askPermit(renewing) {
      const unavailable = init.unavailable(renewing)
      const renew = renewing ? ({ renew: true } as const) : {}
      const grant = { type: 'grant', node, ...standing.seated, zone, unavailable, ...renew, now: now() } as const
      // Whatever keeps it from being asked: the machine waits for an answer, and asks again after this one.
      const answer = await ledger
        .propose(grant, signal)
        .catch(error => ({ type: 'no-quorum', reason: toFleetError(error).message }) as const)
      if (answer.type === 'no-quorum') return { type: 'not-granted', refusal: 'no-quorum', reason: answer.reason }
      const permit = answer.value.permits.find(held => held.node === node && !isOfHost(held))
      // What a refusal is measured against is committed too: a permit in it was granted to an earlier try, or an earlier life.
      if (permit !== undefined) {
        notes.permitTaken(permit, answer.value.group)
        return { type: 'granted', permit }
      }
      const refusal =
        answer.type === 'refused' ? answer.refusal : { refused: 'budget' as const, reason: 'no permit was granted' }
      return { type: 'not-granted', refusal, reason: refusal.reason }
    },
    reread: async (token, asked) => ({ type: 'reread', asked, value: await ledger.read(token, signal) }),
    async giveBack(release) {
      const { token, outcome, reason } = release
      // Without the permit nothing may go back by itself any more.
      try {
        await driver.settle(outcome === 'rolledback')
      } catch (error) {
        return { type: 'not-released', gone: false, reason: toFleetError(error).message }
      }
      // Said before the ledger knows: whoever gets the place that becomes free is down only after this one is not.
      if (said !== token)
        log.info(
          { layer, token, outcome, event: 'disrupt-end' },
          `layer ${layer}: ${driver.surge !== undefined && outcome === 'ok' ? 'another host serves in its place' : 'in service again'}, permit ${token} goes back: ${reason}`,
        )
      said = token
      // What a hook said last may be longer than any voter takes.
      const cause = reason.slice(0, LIMITS.reason)
      const answer = await ledger.propose({ type: 'release', node, token, outcome, reason: cause, now: now() }, signal)
      if (answer.type === 'no-quorum') return { type: 'not-released', gone: false, reason: answer.reason }
      const gone = !answer.value.permits.some(permit => permit.node === node && permit.token === token)
      // An earlier try may have been written although nobody said so.
      if (gone) notes.permitReturned(release)
      return answer.type === 'refused'
        ? { type: 'not-released', gone, reason: answer.refusal.reason }
        : { type: 'released' }
    },
    async tell(fact) {
      if (isDeepStrictEqual(fact, untold)) return
      const isTelling = untold !== undefined
      untold = fact
      if (isTelling) return
      try {
        while (untold !== undefined && !signal.aborted) {
          const said: Fact = untold
          const { type } = await ledger.propose({ ...said, node, ...standing.seated, now: now() }, signal)
          // It is said once, and has to be heard: a host that fails while nobody answers has failed.
          if (type === 'no-quorum') await pause(TELL_AGAIN, signal)
          else if (untold === said) untold = undefined
        }
      } finally {
        untold = undefined
      }
    },
  }
}
