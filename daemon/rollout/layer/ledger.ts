import { isDeepStrictEqual } from 'node:util'
import { LIMITS, type Millis, toFleetError } from '../../../protocol/index.ts'
import {
  AGENT,
  appState,
  isLocalLedger,
  isLocalToken,
  isStoppedOrStopping,
  type LedgerAction,
  type ReplacementEffect,
  type ReplacementInput,
  UNHEALTHY,
} from '../../../rollout/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import { lockModeFor, permitOfLayer } from '../host-lock.ts'
import { NO_MEMBER_LIST } from '../member-list.ts'
import type { LayerAudit } from './audit.ts'
import type { LayerInit, SharedLayerState } from './init.ts'
import type { LayerProgress } from './progress.ts'
import { conditionOf } from './system.ts'

type Effect<Type extends ReplacementEffect['type']> = Extract<ReplacementEffect, { type: Type }>

export type PermitRequest = Effect<'ask-permit'>
type Report = Effect<'already' | typeof UNHEALTHY>

const REPORT_RETRY_MS = 30_000
/**
 * The time limit for checking that the permit is still held, after restarting into a new fleetd or system image. It is
 * short so that the daemon can enforce the update's health deadline itself, before the automatic rollback timer fires.
 */
const RESUME_TIMEOUT_MS = 10_000
/** How long a request about a permit of the group may hold up a layer that now follows a local ledger. */
const SUPERSEDED_TIMEOUT_MS = 5_000

/**
 * Turns the replacement state machine's effects into ledger proposals, and returns each outcome as an input for the
 * machine.
 */
export interface LayerLedger {
  /** Takes the lock that coordinates this host's layers, and requests a permit. The caller must release the lock. */
  askPermit(request: PermitRequest): Promise<ReplacementInput>
  /** Checks with a quorum read that this layer still holds its permit. */
  reread(token: number | null, asked: Millis, isResuming: boolean): Promise<ReplacementInput>
  release(release: Effect<'release'>): Promise<ReplacementInput>
  /**
   * Reports this host's result. A report of success is resent until a quorum answers. A newer report replaces a pending
   * one.
   */
  report(report: Report): Promise<ReplacementInput | undefined>
}

export function createLayerLedger(
  init: LayerInit,
  shared: Readonly<SharedLayerState>,
  { audit, progress }: { readonly audit: LayerAudit; readonly progress: Pick<LayerProgress, 'blocked'> },
  signal: AbortSignal,
): LayerLedger {
  const { layer, node, driver, ledger, now, log } = init
  const { name, zone } = init.host
  /** The permit whose release was last logged. */
  let loggedToken: number | undefined
  let pending: Report | undefined
  const limitFor = (token: number | null): AbortSignal =>
    token !== null && !isLocalToken(token) && isLocalLedger(shared.value)
      ? timeLimit(SUPERSEDED_TIMEOUT_MS, signal)
      : signal
  return {
    async askPermit({ converges, failing }) {
      const mode = init.lockMode ?? lockModeFor(shared.value, node)
      const reason = init.hostLock.take(layer, mode, isLocalLedger(shared.value))
      if (reason !== undefined) return { type: 'not-granted', refusal: { refused: 'turn', reason }, reason }
      // If this layer serves no traffic, do not count unavailable members against the budget. Updating the layer causes
      // no further outage, and this host may be replacing one of those members.
      const isIdle = driver.current().digest === undefined || driver.settings().completed === 'stopped'
      const servesNobody = failing || (mode === 'shared' && isIdle)
      // A stop is meant to leave no host serving.
      const isStopping = shared.value !== undefined && isStoppedOrStopping(appState(shared.value, layer))
      const unavailable =
        servesNobody || isStopping ? [] : await init.members.unavailable(driver, mode !== 'exclusive', signal)
      if (unavailable === undefined) return { type: 'not-granted', refusal: 'no-quorum', reason: NO_MEMBER_LIST.reason }
      const grant: LedgerAction = {
        type: 'grant',
        node,
        name,
        zone,
        app: layer,
        unavailable,
        now: now(),
        ...(mode === 'system' ? { apps: init.host.apps() } : {}),
        ...(converges ? { converge: layer } : shared.position),
        ...(failing ? { failing } : {}),
      }
      // Report any error as `no-quorum`, because the state machine retries only after it receives an outcome.
      const answer = await ledger
        .propose(grant, signal)
        .catch(error => ({ type: 'no-quorum', reason: toFleetError(error).message }) as const)
      if (answer.type === 'no-quorum') return { type: 'not-granted', refusal: 'no-quorum', reason: answer.reason }
      const permit = permitOfLayer(answer.value, node, layer, mode)
      // If the ledger lists a permit for this layer, use it even if this request was refused. An earlier attempt or an
      // earlier daemon process obtained it.
      if (permit !== undefined) {
        audit.permitTaken(permit, answer.value.group)
        const mayBeAbandoned = answer.type === 'refused' && !isLocalToken(permit.token) && ledger.hasLocalLedger()
        return { type: 'granted', permit, mayBeAbandoned, apps: grant.apps, before: driver.system && conditionOf(init) }
      }
      const refusal =
        answer.type === 'refused' ? answer.refusal : { refused: 'budget' as const, reason: 'no permit was granted' }
      return { type: 'not-granted', refusal, reason: refusal.reason }
    },
    async reread(token, asked, isResuming) {
      const isTimed = init.strategy === AGENT || init.strategy.reboots
      const limit = isResuming && isTimed ? timeLimit(RESUME_TIMEOUT_MS, signal) : limitFor(token)
      return { type: 'reread', asked, value: await ledger.read(token, limit) }
    },
    async release(release) {
      const { token, outcome, reason, inconclusive } = release
      const intent = shared.intent?.act === 'release' ? shared.intent : undefined
      // Commit to the current image before releasing the permit. Otherwise the driver could later roll back by itself,
      // taking the host down without a permit.
      try {
        if (intent?.fallsBack === true && driver.current().digest !== undefined) await driver.remove(signal)
        await driver.settle(outcome === 'rolledback' || inconclusive === true)
      } catch (error) {
        const { message } = toFleetError(error)
        log.warn({ layer, token }, `layer ${layer}: cannot finish the update, and will retry: ${message}`)
        progress.blocked(message)
        return { type: 'not-released', gone: false, reason: message }
      }
      progress.blocked(undefined)
      if (!isLocalToken(token) && init.strategy.isInterruptible) init.hostLock.markReleasing(layer)
      // Log before releasing the permit, so that logs never show the next host going down before this one is back.
      if (loggedToken !== token)
        log.info(
          { layer, token, outcome, event: 'disrupt-end' },
          `layer ${layer}: ${driver.surge !== undefined && outcome === 'ok' ? 'the successor host is in service' : 'in service again'}, releasing permit ${token}: ${reason}`,
        )
      loggedToken = token
      // Truncate the reason, because a hook's output may be longer than the voters accept.
      const cause = reason.slice(0, LIMITS.reason)
      const answer = await ledger.propose({ ...release, node, reason: cause, now: now() }, limitFor(token))
      if (answer.type === 'no-quorum')
        return { type: 'not-released', gone: false, noQuorum: true, reason: answer.reason }
      const gone = !answer.value.permits.some(permit => permit.node === node && permit.token === token)
      // Record the permit's release in the audit log even if this proposal was refused: an earlier attempt may have
      // committed without its response arriving.
      if (gone) audit.permitReturned(release)
      return answer.type === 'refused'
        ? { type: 'not-released', gone, reason: answer.refusal.reason }
        : { type: 'released' }
    },
    async report(report) {
      if (isDeepStrictEqual(report, pending)) return
      const isSending = pending !== undefined
      pending = report
      if (isSending) return
      try {
        while (pending !== undefined && !signal.aborted) {
          const sent: Report = pending
          const { type } = await ledger.propose({ ...sent, node, ...shared.position, now: now() }, signal)
          // If a failure report reaches no quorum, do not retry it: the same network outage may be why the health
          // checks fail. The state machine reports again if they keep failing.
          if (type === 'no-quorum' && pending.type === UNHEALTHY) return { type: 'cut-off' }
          if (type === 'no-quorum') await pause(REPORT_RETRY_MS, signal)
          else if (pending === sent) pending = undefined
        }
      } finally {
        pending = undefined
      }
      return undefined
    },
  }
}
