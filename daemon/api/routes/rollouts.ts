import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Digest,
  explanationText,
  FleetError,
  planVersionOf,
  type RolloutStatusView,
  settings,
  stoppedIn,
  toFleetError,
} from '../../../protocol/index.ts'
import { appState, isOver } from '../../../rollout/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { lastOfRepacked } from '../../images/index.ts'
import { planSelectOf, selectorOf } from '../../rollout/apps/index.ts'
import { findImage, lackingOf, requirementsOf } from '../../rollout/index.ts'
import type { RolloutDeps, ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { assertDeployerMayRun } from './deployer-checks.ts'
import { memberFinder } from './member-finder.ts'

const SUPERSEDE_TIMEOUT_MS = 60_000
/** A stream sends only the newest of the updates that come close together, so the one after an abort waits this long. */
const ABORT_SHOWN_MS = 250
/** How often a watch polls the ledger cache for a newer value. */
const POLL_INTERVAL_MS = 25
/** The minimum time between status updates of a watch, however fast the ledger changes. */
const MIN_INTERVAL_MS = 200
/**
 * A rollout watch reads the ledger from the voters at the start, and again whenever the cached ledger has not changed
 * for this long.
 */
const READ_INTERVAL_MS = 5_000
/** After this long without a quorum, a watch sends the last known status with a note that voters are missing. */
const QUORUM_TIMEOUT_MS = 15_000
/** A watch fails after this long if it has no status at all to report. */
const FIRST_STATUS_TIMEOUT_MS = 60_000

/** Routes that draft, start, control and watch rollouts. */
export function rolloutHandlers(deps: ServerDeps) {
  const { trust } = deps.cluster
  const { images, store } = deps.images
  const { rollouts } = deps.rollouts
  const { find, list } = memberFinder(deps.cluster)
  /**
   * Resolves `name:version` using the group's own rollout history, because each group builds a separate release for the
   * same version. Among the matching releases, picks the newest that was fully rolled out, or else simply the newest.
   */
  function releaseIn(group: string, layer: string, reference: string): Digest | undefined {
    const value = deps.rollouts.groups.known(group)
    const matches = images.list().filter(({ manifest }) => `${manifest.name}:${manifest.version}` === reference)
    const areReleases = matches.length > 0 && matches.every(({ manifest }) => manifest.release !== undefined)
    if (value === undefined || !areReleases || images.tagged(reference) !== undefined) return undefined
    const { history, phase } = appState(value, layer)
    const named = history.filter(({ version }) => version === reference)
    return (named.findLast(({ end }) => (end?.phase ?? phase) === 'done') ?? named.at(-1))?.image
  }
  return {
    async 'GET /v1/rollouts/:group/draft'({ params: { group }, query: { image, ...scope } }, signal) {
      const { fleet } = trust.demand()
      const repacked =
        images.tagged(image) === undefined ? await lastOfRepacked(store, fleet, image, signal) : undefined
      const stored = repacked ?? (await findImage(images, releaseIn(group, scope.layer, image) ?? image, signal))
      if (stored.endorsement === undefined)
        throw new FleetError(
          'refused',
          `image ${image} is not signed by a publisher yet; run "fleetctl image sign ${image}" against this daemon`,
        )
      const { reversible, requires, release } = stored.manifest
      const createsLayer = release?.layer === scope.layer
      const selection = createsLayer
        ? { selects: await selectorOf(release), ...requirementsOf(stored.manifest.kind, release) }
        : undefined
      const { roster, followsIrreversible, ...draft } = await rollouts.draft(
        group,
        {
          ...scope,
          image: stored.digest,
          release: selection,
          isStop: stoppedIn(stored.manifest) !== undefined,
          ...(release?.undeploy === undefined ? {} : { placement: null }),
        },
        signal,
      )
      const select = await planSelectOf(scope.select, createsLayer ? release.select : {})
      return {
        ...draft,
        ...(select === undefined ? {} : { select }),
        image: {
          digest: stored.digest,
          version: planVersionOf(stored.manifest),
          reversible: reversible && followsIrreversible === undefined,
        },
        ...(reversible && followsIrreversible !== undefined && { followsIrreversible }),
        ...(createsLayer && settings.hasPreDeploy(release.run) && { hasPreDeploy: true as const }),
        lacking: lackingOf(roster, requires),
        roster: roster.map(({ layers: _, ...entry }) => entry),
      }
    },
    async 'POST /v1/rollouts'({ body: { statement, abort } }, caller) {
      // With old voters, superseding takes two ledger writes, and a caller that leaves must not cancel the second.
      const signal = abort === undefined ? caller : timeLimit(SUPERSEDE_TIMEOUT_MS)
      await yieldIfBusy()
      const { groups, appPeers } = deps.rollouts
      const services = { members: list, ledger: groups.known, manifest: appPeers.manifest }
      await assertDeployerMayRun(deps.cluster, images, services, statement, signal)
      trust.demand()
      return rollouts.submit(statement, signal, abort)
    },
    'POST /v1/orders': ({ body }, signal) => rollouts.order(body.statement, signal),
    async 'GET /v1/rollouts'(_request, signal) {
      await rollouts.survey(signal)
      const concurrent = rollouts.concurrent()
      return { rollouts: rollouts.list(), ...(concurrent.length === 0 ? {} : { concurrent }) }
    },
    async 'GET /v1/rollouts/:group'({ params, query }, signal) {
      trust.demand()
      return rollouts.status(params.group, signal, query.app)
    },
    async 'GET /v1/rollouts/:group/history'({ params, query }, signal) {
      trust.demand()
      return rollouts.history(params.group, signal, query.app)
    },
    async 'GET /v1/rollouts/:group/watch'({ params, query }, update, signal) {
      for await (const status of watchRollout(deps.rollouts, params.group, query.app, signal)) void update(status)
      return undefined
    },
    async 'GET /v1/rollouts/:group/explain/:node'({ params }, signal) {
      const node = find(params.node)
      const parts = await rollouts.explain(node.id, signal)
      return { node: node.id, name: node.name, group: node.group, reason: explanationText(parts), parts }
    },
  } satisfies Partial<ApiHandlers>
}

/**
 * Yields the current status of a rollout, then every change, until the signal aborts. Without `app`, picks the group's
 * newest rollout and follows it to the end, even if another app starts a rollout meanwhile.
 */
async function* watchRollout(
  { groups, rollouts }: RolloutDeps,
  group: string,
  app: string | undefined,
  signal: AbortSignal,
): AsyncGenerator<RolloutStatusView> {
  let sent = ''
  // The cached status is the fallback while there is no quorum.
  const cached = groups.known(group)
  let last = cached === undefined || cached.generation === 0 ? undefined : rollouts.statusIn(cached, app)
  let followed = app
  const began = performance.now()
  let readAt = Number.NEGATIVE_INFINITY
  let seen: unknown
  for (; !signal.aborted; await sleep(POLL_INTERVAL_MS)) {
    await yieldIfBusy()
    const known = groups.known(group)
    if (performance.now() - readAt < (known === seen ? READ_INTERVAL_MS : MIN_INTERVAL_MS)) continue
    readAt = performance.now()
    let status: RolloutStatusView
    try {
      status =
        seen !== undefined && known !== undefined && known !== seen
          ? rollouts.statusIn(known, followed)
          : await rollouts.status(group, timeLimit(QUORUM_TIMEOUT_MS, signal), followed)
      // A superseding plan starts in the write that aborts this rollout, so no ledger value shows the abort as current.
      const aborted = last !== undefined && status.generation > last.generation && rollouts.abortedSince(last)
      if (aborted && sent !== '') {
        yield aborted
        await sleep(ABORT_SHOWN_MS)
      }
      last = status
      followed = app ?? (isOver(status.phase) ? undefined : status.app)
    } catch (error) {
      if (signal.aborted) return
      const { code, message } = toFleetError(error)
      if (code !== 'no-quorum' && code !== 'timeout') throw error
      if (last === undefined && performance.now() - began > FIRST_STATUS_TIMEOUT_MS) throw error
      if (last === undefined) continue
      status = {
        ...last,
        stale: true,
        reason: code === 'timeout' ? 'too few voters answered; showing the last known status' : message,
      }
    }
    seen = groups.known(group)
    const text = JSON.stringify(status)
    if (text !== sent) yield status
    sent = text
  }
}
