import {
  assertMayOrder,
  assertNotFromTheFuture,
  capabilitiesOfVoters,
  FleetError,
  isDeployerPlan,
  isNodeVerb,
  isPinned,
  type Millis,
  millis,
  type NodeId,
  type Order,
  openOrder,
  openPlan,
  openSentPlan,
  openStoredPlan,
  type Plan,
  type RolloutStatusView,
  type StackDeployView,
  type Statement,
} from '../../../protocol/index.ts'
import {
  type AppState,
  appState,
  isOver,
  isStopped,
  type LedgerAction,
  type LedgerValue,
  needsAnything,
  newestRollout,
  type PlacementView,
  type PlanRejection,
  type ProposerOutcome,
  rolloutsIn,
  rostersOf,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { nextTurn } from '../../base/turns.ts'
import { positionVacatedBy } from '../../cluster/members/predecessors.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Holders, Images } from '../../images/index.ts'
import { assertPerApp, refusalError } from '../../ledger/index.ts'
import { orderAccepted, orderRefused, planRefused } from '../../ledger/plans/audit-entries.ts'
import type { AppPeers } from '../apps/peers.ts'
import { labelsOf } from '../host-labels.ts'
import { serveConfirmations } from '../layer/confirmation.ts'
import { createLedgerObserver, type LedgerObserverInit } from '../observer.ts'
import { draftPlacement, type PlacementDraft } from '../placement/draft.ts'
import { hostsWithRestoredData } from '../placement/restored-data.ts'
import { placeStack, type StackApp } from '../placement/stack.ts'
import { asIfAborted, type Draft, type DraftScope, draftOf, selectedAmong } from './draft.ts'
import { findManifest } from './lineage.ts'
import { createRolloutReports, type RolloutReports, type RolloutReportsInit, readOrThrow } from './reports.ts'
import { assertDeploysStacks, startStack } from './stacks.ts'
import { repeatOf } from './status.ts'
import { startPlan } from './submit.ts'

/** A plan that arrives already expired gets an audit entry only if it was signed less than this long ago. */
const RECENT_MS = 60 * 60_000

type PlacementScope = Pick<DraftScope, 'layer' | 'placement' | 'assignment' | 'release' | 'allowDataLoss' | 'moveData'>

/** The operator's interface to rollouts: submitting plans and orders (such as pause or undo), and reading status. */
export interface Rollouts extends RolloutReports {
  draft(group: string, scope: DraftScope, signal: AbortSignal): Promise<Draft>
  /** Starts a signed plan. `abort` is a signed order to abort the rollout that the plan supersedes. */
  submit(plan: Uint8Array, signal: AbortSignal, abort?: Uint8Array): Promise<RolloutStatusView>
  submitStack(plans: readonly Uint8Array[], signal: AbortSignal): Promise<StackDeployView>
  order(order: Uint8Array, signal: AbortSignal): Promise<RolloutStatusView>
  /**
   * Computes the hosts that an app would run on under this placement. Throws `refused` if the placement cannot be met,
   * or leaves data behind that the scope does not give up.
   */
  place(value: LedgerValue, scope: PlacementScope, signal: AbortSignal): Promise<PlacementDraft>
  /** Like `place`, for releases that are deployed together. Returns the hosts of each one that has replicas. */
  placeStack(
    group: string,
    apps: readonly StackApp[],
    allowDataLoss: DraftScope['allowDataLoss'],
    signal: AbortSignal,
  ): Promise<Map<string, readonly NodeId[]>>
  /**
   * Stores a plan from a peer or from this node's disk. Throws if the plan has too few operator signatures. A plan that
   * fails validation is still stored, and the refusal is logged.
   */
  acceptPlan(bytes: Uint8Array, fromDisk: boolean): Statement<Plan>
  /**
   * Throws `refused` if this node would have to run the plan locally but is not allowed to. Does not use the ledger.
   */
  assertPossible(plan: Statement<Plan>): void
  /** Call when this host's tags have changed, since they decide which apps it runs. */
  tagsChanged(): void
  stop(): void
}

export interface RolloutsInit extends LedgerObserverInit, RolloutReportsInit {
  readonly images: Pick<Images, 'get' | 'learn'>
  readonly holders: Holders
  readonly appPeers: Pick<AppPeers, 'hasRestoredData'>
}

export function createRollouts(node: NodeContext, init: RolloutsInit): Rollouts {
  const { trust, network, directory: members, latest } = node
  const { ledger } = init
  const { plans, validator } = ledger
  const { note } = node.audit
  const reports = createRolloutReports(node, init)
  const observer = createLedgerObserver(node, init)

  /**
   * Whether to audit a rejected plan. Old plans are skipped, because every joining node receives them and they do not
   * indicate an attack.
   */
  const isWorthAuditing = (plan: Statement<Plan>, { refused }: PlanRejection): boolean =>
    refused !== 'replayed' && (wallClock() <= plan.body.notAfter || wallClock() - plan.clock < RECENT_MS)

  const acceptPlan = (bytes: Uint8Array, fromDisk: boolean): Statement<Plan> => {
    const plan = fromDisk
      ? openStoredPlan(trust.demand(), bytes)
      : openSentPlan(trust.demand(), bytes, ledger.isCurrent)
    const value = ledger.known(plan.body.group)
    // Skip validation while stored plans are loading at startup, because there is no member list to check them against.
    const shouldCheck = plans.get(plan.id) === undefined && members.all().length > 0
    const rejection = shouldCheck ? validator.check(plan, value) : undefined
    if (rejection !== undefined) {
      validator.logRefusal(plan, rejection)
      if (!fromDisk && isWorthAuditing(plan, rejection)) validator.auditRefusal(plan, rejection)
    }
    // Store the plan even if it was refused, because this node's policy may be stale. This is safe: a plan has no
    // effect until a ledger refers to it.
    plans.add(plan)
    if (value?.plan === plan.id) observer.observe(value)
    return plan
  }

  const statusOrThrow = (answer: ProposerOutcome, what: string, app: string | undefined): RolloutStatusView => {
    // `proposed` tells the client that the change may have been committed, unlike after a failed read.
    if (answer.type === 'no-quorum')
      throw new FleetError('no-quorum', `${what}: ${answer.reason}`, { detail: { proposed: true } })
    const status = reports.statusIn(answer.value, app)
    // `unchanged` counts as success: most likely an earlier attempt of this proposal was committed.
    if (answer.type === 'committed' || answer.refusal.refused === 'unchanged') return status
    throw refusalError(what, answer.refusal, isOver(status.phase) ? newestRollout(answer.value) : status)
  }

  const viewOf = (value: LedgerValue): PlacementView => {
    const [{ requirements }, now] = [init, node.now()]
    return { value, members: members.all(), labelsOf, requirements, now, watchingSince: now, plans: plans.get }
  }

  /** Moves the app's data, unless the operator has given it up or has put data on a new host. */
  async function placeIn(view: PlacementView, scope: PlacementScope, signal: AbortSignal): Promise<PlacementDraft> {
    const { layer, placement, assignment, release, allowDataLoss, moveData = 'pinned' } = scope
    const app = appState(view.value, layer, plans.get)
    const draft = await draftPlacement(view, app, placement, release, assignment, allowDataLoss ? 'none' : moveData)
    if (draft.dataLoss === undefined && draft.change.moves === undefined) return draft
    const inGroup = members.all().filter(({ group }) => group === view.value.group)
    const restored = moveData === 'all' ? [] : await hostsWithRestoredData(inGroup, layer, init.appPeers, signal)
    if (restored.length > 0) {
      const onRestored = await draftPlacement({ ...view, restored }, app, placement, release, assignment)
      const isUsed = onRestored.dataLoss === undefined && restored.some(node => onRestored.hosts.has(node))
      if (isUsed || allowDataLoss) return onRestored
    }
    if (draft.dataLoss !== undefined && !allowDataLoss) throw draft.dataLoss
    return draft
  }

  const place: Rollouts['place'] = async (value, scope, signal) => {
    const { placement, release } = scope
    // Whether data can move depends on the release that runs.
    const isNeeded = placement != null || (placement === null && release !== undefined && needsAnything(release))
    if (isNeeded) await init.requirements.load(value)
    if (placement != null) assertPerApp('placement', value, members.all())
    // The voters leave a stopped app on a lost host, so the plan that starts it does the failover that is due.
    const failsOver = isStopped(appState(value, scope.layer)) && !isPinned(placement)
    return placeIn({ ...viewOf(value), ...(failsOver && { watchingSince: millis(0) }) }, scope, signal)
  }

  /** Verifies a submitted plan, and runs `start` with it. Audits a refusal. */
  async function withSubmitted<T>(bytes: Uint8Array, start: (plan: Statement<Plan>) => Promise<T> | T): Promise<T> {
    await yieldIfBusy()
    let plan: Statement<Plan> | undefined
    try {
      plan = openPlan(trust.demand(), bytes)
      // Reject a future-dated plan. Hosts advance their trusted clock to the newest signed time, so such a plan would
      // open maintenance windows and expire other plans early. Compare a deployer's plan with the wall clock, not the
      // trusted clock. Otherwise a series of plans, each dated slightly ahead, could keep pushing the trusted clock
      // forward.
      assertNotFromTheFuture(plan, isDeployerPlan(trust.demand().policy, plan) ? wallClock() : latest())
      return await start(plan)
    } catch (error) {
      planRefused(note, bytes, plan, error)
      throw error
    }
  }

  serveConfirmations(network, members)

  const executeOrder = async (order: Statement<Order>, signal: AbortSignal): Promise<RolloutStatusView> => {
    const { group, generation, verb } = order.body
    const whole = await readOrThrow(ledger, group, signal)
    const app =
      rolloutsIn(whole, plans.get).find(each => each.generation === generation) ?? newestRollout(whole, plans.get)
    if (app.generation !== generation) {
      throw new FleetError(
        'conflict',
        `the ${verb} command was signed for rollout generation ${generation}, but the newest generation of group ${group} is ${app.generation}`,
        { detail: { generation: app.generation } },
      )
    }
    const plan = app.plan === null ? undefined : plans.get(app.plan)?.body
    const layer = app.plan === null ? undefined : app.layer
    assertMayOrder(trust.demand(), order, layer)
    if (verb === 'undo' && plan !== undefined) assertUndoable(app, plan)
    // Reject a future-dated order to write off or readmit a node, because the order with the later timestamp wins. It
    // would override any opposite order given before that time.
    if (isNodeVerb(verb)) assertNotFromTheFuture(order, wallClock())
    const action = actionOf(order, app, wallClock())
    const what = `${verb} of generation ${generation}`
    const done = statusOrThrow(await ledger.propose(group, action, signal), what, layer)
    const vacated =
      action.type === 'write-off' ? positionVacatedBy(action.node, rostersOf(whole, plans.get), members) : undefined
    if (vacated === undefined) return done
    return statusOrThrow(await ledger.propose(group, { ...action, node: vacated } as LedgerAction, signal), what, layer)
  }

  return {
    ...reports,
    place,
    tagsChanged: observer.tagsChanged,
    stop: observer.stop,
    acceptPlan,
    assertPossible(plan) {
      const rejection = validator.runsLocally(plan) ? validator.check(plan, undefined) : undefined
      if (rejection === undefined) return
      const error = new FleetError('refused', rejection.reason, { detail: { refused: rejection.refused } })
      planRefused(note, plan.bytes, plan, error)
      throw error
    },

    async draft(group, scope, signal) {
      const value = asIfAborted(await readOrThrow(ledger, group, signal), scope, plans.get)
      // An older voter would compute another value for the plan, and fail the stopped app over.
      const old = scope.isStop ? capabilitiesOfVoters(value.voters, members).lacking('stopsApps') : []
      if (old.length > 0) {
        const names = old.map(id => members.find(id)?.name ?? id).join(', ')
        throw new FleetError('refused', `the fleetd of voter ${names} is too old for stopped apps; upgrade it`)
      }
      const all = members.all()
      const selected = await selectedAmong(
        all.filter(member => member.group === group),
        scope,
        signal,
      )
      const placed = await place(value, scope, signal)
      await nextTurn()
      return draftOf({ value, plans: plans.get }, scope, all, selected, placed, {
        manifestOf: image => findManifest(init.images, image, signal),
        isHeld: image => init.holders.live(image).length > 0,
      })
    },

    async placeStack(group, apps, allowDataLoss, signal) {
      const value = await readOrThrow(ledger, group, signal)
      assertDeploysStacks(node, value)
      await init.requirements.load(value)
      return placeStack(viewOf(value), apps, (view, app) => placeIn(view, { ...app, allowDataLoss }, signal))
    },

    submit: (bytes, signal, abortBytes) =>
      withSubmitted(bytes, async plan => {
        const abort = abortBytes && openOrder(trust.demand(), abortBytes)
        const answer = await startPlan(node, init, { plan, abort }, signal)
        await nextTurn()
        return statusOrThrow(answer, `plan ${plan.body.generation} for group ${plan.body.group}`, plan.body.layer)
      }),

    async submitStack([first, ...others], signal) {
      const rest: Statement<Plan>[] = []
      for (const bytes of others) rest.push(await withSubmitted(bytes, plan => plan))
      return withSubmitted(first!, plan => startStack(node, init, [plan, ...rest], signal))
    },

    async order(bytes, signal) {
      let order: Statement<Order> | undefined
      try {
        order = openOrder(trust.demand(), bytes)
        const status = await executeOrder(order, signal)
        orderAccepted(note, order, status.phase)
        return status
      } catch (error) {
        orderRefused(note, bytes, order, error)
        throw error
      }
    },
  }
}

/**
 * Throws `refused` if the plan redeployed the image that was already running. Undoing it would report a rollback but
 * change no host.
 */
function assertUndoable(app: AppState, plan: Plan): void {
  if (repeatOf(app, plan) === null) return
  const { group, generation, history } = app
  const earlier = history.findLast(({ image, end }) => image !== plan.image && end?.phase === 'done')
  const undo = `fleetctl rollout undo --group ${group}`
  const abort = isOver(app.phase) ? '' : `"fleetctl rollout abort --group ${group}", then `
  const remedy =
    earlier === undefined
      ? `run "${undo}" with an up-to-date fleetctl, which searches for an earlier image to roll back to`
      : `to go back to ${earlier.version}, run ${abort}"${undo} --to ${earlier.generation}"`
  throw new FleetError(
    'refused',
    `cannot undo generation ${generation}: it redeployed ${plan.version}, which was already running, so undoing it would not change the image; ${remedy}`,
  )
}

function actionOf(order: Statement<Order>, { generation, wave }: AppState, now: Millis): LedgerAction {
  const { verb, reason, node } = order.body
  const signed = { reason, now, order: order.bytes, signedAt: order.clock }
  if (!isNodeVerb(verb)) return { type: verb, ...signed, meant: { generation, wave } }
  if (node === undefined) throw new FleetError('bad-input', `a ${verb} order must name a node`)
  return { type: verb, node, ...signed }
}
