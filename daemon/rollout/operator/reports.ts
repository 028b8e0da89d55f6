import {
  type Blocked,
  describeMissing,
  type ExplanationPart,
  FleetError,
  type MissingImage,
  type NodeId,
  type RolloutHistory,
  type RolloutStatusView,
} from '../../../protocol/index.ts'
import {
  type AppState,
  activePhase,
  appState,
  appsOf,
  describeReason,
  isForward,
  isOver,
  type LedgerValue,
  newestRollout,
  rolloutsIn,
  settled,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Holders } from '../../images/index.ts'
import type { EffectiveLedger, Ledger } from '../../ledger/index.ts'
import type { LedgerObserverInit } from '../observer.ts'
import { blockerLookup, memberBlockers, restartsDaemon, rolloutBlockers } from './blockers.ts'
import { createExplanations } from './explain.ts'
import { archivedOutcome, historyOf, remediesOf, statusOf } from './status.ts'

/** The timeout for a ledger read that this node can continue without. */
export const OPTIONAL_READ_TIMEOUT_MS = 5_000
/** The shorter timeout for a status request on a host that is not connected to any member. */
const OFFLINE_READ_TIMEOUT_MS = 1_000
const EXPIRED = 'the plan has expired, so no more hosts are updated: abort this rollout and start a new one'

/** Rollout status and history for operators. Without `app`, a status method reports the group's newest rollout. */
export interface RolloutReports {
  status(group: string, signal: AbortSignal, app?: string): Promise<RolloutStatusView>
  statusIn(value: LedgerValue, app?: string): RolloutStatusView
  /** Returns the final status of a rollout that was last seen unfinished, if it has since been superseded. */
  abortedSince(last: RolloutStatusView): RolloutStatusView | undefined
  /** Returns the last known status of each group's newest rollout. Covers only groups with a cached ledger. */
  list(): readonly RolloutStatusView[]
  /** Returns the last known status of the unfinished rollouts other than each group's newest. */
  concurrent(): readonly RolloutStatusView[]
  /** Starts to follow the ledgers of all groups, and tries to read those that are not cached yet. */
  survey(signal: AbortSignal): Promise<void>
  history(group: string, signal: AbortSignal, app?: string): Promise<RolloutHistory>
  explain(node: NodeId, signal: AbortSignal): Promise<ExplanationPart[]>
  /** The hosts that keep a member from getting a permit for a layer, according to the last known ledger value. */
  blockersOf(node: NodeId, layer: string): Blocked | undefined
}

export interface RolloutReportsInit extends Pick<LedgerObserverInit, 'ledger' | 'layers' | 'drains'> {
  readonly holders: Pick<Holders, 'missing'>
}

export async function readOrThrow(
  ledger: Pick<Ledger, 'read'>,
  group: string,
  signal: AbortSignal,
): Promise<LedgerValue> {
  const value = await ledger.read(group, signal)
  if (value !== null) return value
  throw new FleetError(
    'no-quorum',
    `cannot read the ledger of group ${group}: too few voters responded; see "fleetctl ledger show ${group}" and bring their hosts back`,
  )
}

const joined = (...texts: (string | undefined)[]): string => texts.filter(Boolean).join('; ')

export function createRolloutReports(
  node: NodeContext,
  { ledger, layers, drains, holders }: RolloutReportsInit,
): RolloutReports {
  const { network } = node
  const members = blockerLookup(node)
  const plans = ledger.plans.get
  const nameOf = (id: NodeId): string => members.find(id)?.name ?? id
  const { groups } = node.directory
  const cached = (): LedgerValue[] => groups().flatMap(group => ledger.known(group) ?? [])
  const countsAllLayers = (layer: string): boolean => layers.drivers.get(layer)?.settings().fromRelease === false
  const activeIn = (value: LedgerValue): AppState[] => rolloutsIn(value, plans).filter(({ phase }) => !isOver(phase))

  /**
   * Reports the rollout's image as missing if no member has it. Hosts normally report that in their layer status, but a
   * host has no layer for a new app until it has fetched the app's manifest.
   */
  const missingIn = ({ phase, pending, image }: RolloutStatusView): MissingImage | undefined =>
    isForward(phase) && pending > 0 && image !== null ? holders.missing(image.digest, image.version) : undefined

  function viewOf({ value: whole, plans }: EffectiveLedger, name?: string): RolloutStatusView {
    const app = name === undefined ? newestRollout(whole, plans) : appState(whole, name, plans)
    const plan = app.plan === null ? undefined : plans(app.plan)
    const restarts = (id: NodeId): boolean => restartsDaemon(members, id, app.layer)
    const status = { ...statusOf(app, plan, nameOf, restarts), ...archivedOutcome(app, nameOf) }
    const blocked =
      plan &&
      rolloutBlockers({
        app,
        plan: plan.body,
        members,
        now: wallClock(),
        countsAllLayers,
        appOf: layer => appState(whole, layer, plans),
      })
    const missingImage = missingIn(status)
    const isWaiting = !app.local && isForward(activePhase(app)) && status.pending > 0
    const hasExpired = isWaiting && plan !== undefined && wallClock() > plan.body.notAfter
    // Omit rollouts with `coordination: local` that are only waiting for offline devices. Listing them as active would
    // make it ambiguous which rollout an operator's command refers to.
    const otherActive = activeIn(whole)
      .filter(other => !isOver(settled(other).phase))
      .map(({ layer }) => layer)
      .filter(layer => layer !== app.layer)
    return {
      ...status,
      ...(missingImage && { missingImage, reason: joined(status.reason, describeMissing(missingImage).text) }),
      ...(hasExpired && { reason: joined(status.reason, EXPIRED) }),
      ...(blocked === undefined ? {} : { blocked }),
      ...remediesOf(app, plans, nameOf, blocked !== undefined),
      ...(otherActive.length === 0 ? {} : { otherActive }),
    }
  }
  const statusIn: RolloutReports['statusIn'] = (value, app) => viewOf({ value, plans }, app)

  /** Reads the group's ledger. If no voter can be reached, returns this host's active local ledgers, oldest first. */
  async function readEffective(
    group: string,
    app: string | undefined,
    signal: AbortSignal,
  ): Promise<{ ledgers: EffectiveLedger[]; note?: string }> {
    const isLocal = group === node.labels().group && (app === undefined || ledger.host.localKeyOf(app) !== undefined)
    const own = isLocal ? [...ledger.host.local().values()] : []
    if (own.length === 0) return { ledgers: [{ value: await readOrThrow(ledger, group, signal), plans }] }
    const isOffline = node.directory.members()?.links().length === 0
    const timeoutMs = isOffline ? OFFLINE_READ_TIMEOUT_MS : OPTIONAL_READ_TIMEOUT_MS
    const value = await ledger.read(group, timeLimit(timeoutMs, signal))
    const note = "no voter of the group can be reached; showing only this host's local rollout status"
    return value === null ? { ledgers: own, note } : { ledgers: [{ value, plans }] }
  }

  function blockersOf(id: NodeId, layer: string): Blocked | undefined {
    const whole = ledger.known(members.find(id)?.group ?? '')
    const app = whole && appState(whole, layer, plans)
    const last = app?.history.at(-1)?.plan ?? whole?.plan
    const plan = last == null ? undefined : plans(last)?.body
    return (
      app &&
      plan &&
      memberBlockers(
        { app, plan, members, now: wallClock(), countsAllLayers, appOf: other => appState(whole!, other, plans) },
        id,
      )
    )
  }

  const explain = createExplanations({ network, ledger, members, layers: layers.all, drains, blockersOf, statusIn })

  return {
    statusIn,
    abortedSince({ blocked: _b, remedy: _r, alternatives: _a, cause: _c, ...last }) {
      const value = ledger.known(last.group)
      if (value === undefined || last.app === undefined || isOver(last.phase)) return undefined
      const { end } = appState(value, last.app, plans).history.find(past => past.generation === last.generation) ?? {}
      return end?.phase === 'aborted'
        ? { ...last, phase: end.phase, reason: describeReason(end.reason, nameOf) }
        : undefined
    },
    blockersOf,
    async status(group, signal, app) {
      const { ledgers, note } = await readEffective(group, app, signal)
      const status = ledgers.map(each => viewOf(each, app)).reduce((a, b) => (b.generation > a.generation ? b : a))
      return { ...status, reason: joined(status.reason, note) }
    },
    list: () =>
      cached()
        .filter(({ generation }) => generation > 0)
        .map(value => statusIn(value)),
    concurrent: () =>
      cached().flatMap(value =>
        activeIn(value)
          .filter(({ plan }) => plan !== value.plan)
          .map(({ layer }) => statusIn(value, layer)),
      ),
    async survey(signal) {
      const limit = timeLimit(OPTIONAL_READ_TIMEOUT_MS, signal)
      const uncached = groups().filter(group => ledger.follow(group) && ledger.known(group) === undefined)
      await Promise.allSettled(uncached.map(group => ledger.read(group, limit)))
    },
    async history(group, signal, app) {
      const { ledgers } = await readEffective(group, app, signal)
      return historyOf(
        group,
        ledgers.flatMap(({ value, plans }) => appsOf(value, plans)).filter(({ layer }) => layer === (app ?? layer)),
        nameOf,
      )
    },
    async explain(id, signal) {
      const parts = await explain(id, signal)
      const value = ledger.known(members.find(id)?.group ?? '')
      for (const { layer } of value === undefined ? [] : activeIn(value)) {
        const { missingImage } = statusIn(value!, layer)
        if (missingImage !== undefined && !parts.some(part => part.layer === layer && part.missingImage !== undefined))
          parts.push({ layer, missingImage, text: describeMissing(missingImage).text })
      }
      return parts
    },
  }
}
