import {
  assertMayOrder,
  assertNotFromTheFuture,
  type Blocked,
  FleetError,
  isDeployerPlan,
  type Millis,
  type NodeId,
  type Order,
  openOrder,
  openPlan,
  openSentPlan,
  openStoredPlan,
  type Plan,
  type RolloutHistory,
  type RolloutStatusView,
  type Statement,
} from '../../../protocol/index.ts'
import {
  isOver,
  type LedgerAction,
  type LedgerValue,
  type PlanRejection,
  type ProposerOutcome,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { positionVacatedBy } from '../../cluster/members/predecessors.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { orderAccepted, orderRefused, planRefused } from '../../ledger/audit-entries.ts'
import { type EffectiveLedger, refusalError } from '../../ledger/index.ts'
import { serveConfirmations } from '../layer/confirmation.ts'
import { createLedgerObserver, type LedgerObserverInit } from '../observer.ts'
import { memberBlockers, rolloutBlockers } from './blockers.ts'
import { type Draft, type DraftScope, draftOf, selectedAmong } from './draft.ts'
import { createExplanations } from './explain.ts'
import { historyOf, repeatOf, statusOf } from './status.ts'

/** A plan that arrives expired is audited only if it was signed this recently. */
const RECENT_MS = 60 * 60_000
/** How long to wait for the voters when this node can continue without them. */
const OPTIONAL_READ_TIMEOUT_MS = 5_000

/** What operators do with rollouts: submit plans and orders, and ask for their status. */
export interface Rollouts {
  draft(group: string, scope: DraftScope, signal: AbortSignal): Promise<Draft>
  submit(plan: Uint8Array, signal: AbortSignal): Promise<RolloutStatusView>
  order(order: Uint8Array, signal: AbortSignal): Promise<RolloutStatusView>
  status(group: string, signal: AbortSignal): Promise<RolloutStatusView>
  /** The last known status of each group whose ledger this node has cached. */
  list(): readonly RolloutStatusView[]
  /** Starts to follow the ledgers of all groups, and tries to read those that are not cached yet. */
  survey(signal: AbortSignal): Promise<void>
  history(group: string, signal: AbortSignal): Promise<RolloutHistory>
  explain(node: NodeId, signal: AbortSignal): Promise<string>
  /** The hosts that keep a member from getting a permit for a layer, by the last known ledger value. */
  blockersOf(node: NodeId, layer: string): Blocked | undefined
  /**
   * Takes a plan from a peer or from this node's disk. One that may not start is logged and has no effect. Throws
   * unless enough operators signed it.
   */
  acceptPlan(bytes: Uint8Array, fromDisk: boolean): Statement<Plan>
  /** Throws `refused` for a plan that this node would have to run locally and may not, whatever the ledger says. */
  assertPossible(plan: Statement<Plan>): void
  stop(): void
}

export type RolloutsInit = LedgerObserverInit

export function createRollouts(node: NodeContext, init: RolloutsInit): Rollouts {
  const { trust, network, directory: members, latest, log } = node
  const { ledger, layers, drains } = init
  const { plans, validator, host } = ledger
  const { note } = node.audit
  const observer = createLedgerObserver(node, init)

  const groupsOfMembers = (): string[] => [...new Set(members.all().map(member => member.group))]

  /** A joining node receives all the old plans of its group. Those are not replay attempts. */
  const isWorthAuditing = (plan: Statement<Plan>, { refused }: PlanRejection): boolean =>
    refused !== 'replayed' && (wallClock() <= plan.body.notAfter || wallClock() - plan.clock < RECENT_MS)

  const acceptPlan = (bytes: Uint8Array, fromDisk: boolean): Statement<Plan> => {
    const plan = fromDisk
      ? openStoredPlan(trust.demand(), bytes)
      : openSentPlan(trust.demand(), bytes, ledger.isCurrent)
    const value = ledger.known(plan.body.group)
    // While stored plans are loaded, there is no member list to check them against.
    const shouldCheck = plans.get(plan.id) === undefined && members.all().length > 0
    const objection = shouldCheck ? validator.check(plan, value) : undefined
    if (objection !== undefined) {
      validator.logRefusal(plan, objection)
      if (!fromDisk && isWorthAuditing(plan, objection)) validator.auditRefusal(plan, objection)
    }
    // Keep a refused plan too: this node's policy may be stale, and a plan has no effect until a ledger names it.
    plans.add(plan)
    if (value?.plan === plan.id) observer.observe(value)
    return plan
  }

  const readOrThrow = async (group: string, signal: AbortSignal): Promise<LedgerValue> => {
    const value = await ledger.read(group, signal)
    if (value === null) {
      throw new FleetError(
        'no-quorum',
        `too few voters of the ledger of group ${group} answer; see "fleetctl ledger show ${group}" and bring their hosts back`,
      )
    }
    return value
  }

  const countsAllLayers = (layer: string): boolean => layers.drivers.get(layer)?.settings().fromRelease === false

  const blockersOf = (node: NodeId, layer: string): Blocked | undefined => {
    const member = members.find(node)
    const value = member && ledger.known(member.group)
    const plan = value?.plan ? plans.get(value.plan)?.body : undefined
    return value && plan && memberBlockers({ value, plan, members, countsAllLayers }, node, layer)
  }

  const view = (value: LedgerValue): RolloutStatusView =>
    viewOf({ value, plan: value.plan === null ? undefined : plans.get(value.plan) })

  const viewOf = ({ value, plan }: EffectiveLedger): RolloutStatusView => {
    const status = statusOf(value, plan, node => members.find(node)?.name ?? node)
    const blocked = plan && rolloutBlockers({ value, plan: plan.body, members, countsAllLayers })
    return blocked === undefined ? status : { ...status, blocked }
  }

  /** Reads the group's ledger. Falls back to the local one if that is effective and no voter can be reached. */
  const readEffective = async (group: string, signal: AbortSignal): Promise<EffectiveLedger> => {
    const own = group === node.labels().group ? host.local() : undefined
    if (own === undefined) {
      const value = await readOrThrow(group, signal)
      return { value, plan: value.plan === null ? undefined : plans.get(value.plan) }
    }
    const value = await ledger.read(group, timeLimit(OPTIONAL_READ_TIMEOUT_MS, signal))
    if (value !== null) return { value, plan: value.plan === null ? undefined : plans.get(value.plan) }
    const { reason } = own.value
    const alone = "no voter of the group can be reached; this is the status in this host's local ledger"
    return { ...own, value: { ...own.value, reason: reason === '' ? alone : `${reason}; ${alone}` } }
  }

  const statusOrThrow = (answer: ProposerOutcome, what: string): RolloutStatusView => {
    // `unchanged` counts as success: most likely an earlier attempt of this proposal was committed.
    if (answer.type === 'committed' || (answer.type === 'refused' && answer.refusal.refused === 'unchanged'))
      return view(answer.value)
    if (answer.type === 'no-quorum') throw new FleetError('no-quorum', `${what}: ${answer.reason}`)
    throw refusalError(what, answer.refusal, answer.value)
  }

  serveConfirmations(network, members)

  const submit = async (plan: Statement<Plan>, signal: AbortSignal): Promise<RolloutStatusView> => {
    const { group } = plan.body
    // Validate before the plan is gossiped. The voters validate it again.
    const value = await (validator.runsLocally(plan)
      ? ledger.read(group, timeLimit(OPTIONAL_READ_TIMEOUT_MS, signal))
      : readOrThrow(group, signal))
    if (value === null) return submitLocally(plan)
    const objection = validator.check(plan, value, true)
    if (objection !== undefined) {
      validator.logRefusal(plan, objection)
      throw objectionError(objection, value)
    }
    // Store and gossip the plan before the ledger names it.
    plans.add(plan)
    await members.spread('plan', plan.bytes)
    const answer = await ledger.propose(group, { type: 'start', plan, now: wallClock() }, signal)
    log.info(
      { group, generation: plan.body.generation, image: plan.body.version, result: answer.type },
      `plan ${plan.body.generation} for group ${group} was submitted`,
    )
    return statusOrThrow(answer, `plan ${plan.body.generation} for group ${group}`)
  }

  /** Starts a plan with `coordination: local` when no voter can be reached. */
  const submitLocally = async (plan: Statement<Plan>): Promise<RolloutStatusView> => {
    const objection = validator.check(plan, undefined)
    if (objection !== undefined) {
      validator.logRefusal(plan, objection)
      throw new FleetError('refused', objection.reason, { detail: { refused: objection.refused } })
    }
    plans.add(plan)
    await members.spread('plan', plan.bytes)
    const answer = await host.begin(plan)
    return statusOrThrow(answer, `plan ${plan.body.generation} for group ${plan.body.group}`)
  }

  const executeOrder = async (order: Statement<Order>, signal: AbortSignal): Promise<RolloutStatusView> => {
    const { group, generation, verb } = order.body
    const value = await readOrThrow(group, signal)
    if (value.generation !== generation) {
      throw new FleetError(
        'conflict',
        `the order to ${verb} is for generation ${generation}, but the newest generation of group ${group} is ${value.generation}`,
        { detail: { generation: value.generation } },
      )
    }
    assertMayOrder(trust.demand(), order, value.history.find(past => past.generation === generation)?.layer)
    const plan = value.plan === null ? undefined : plans.get(value.plan)?.body
    if (verb === 'undo' && plan !== undefined) assertUndoable(value, plan)
    const action = actionOf(order, value, wallClock())
    const what = `${verb} of generation ${generation}`
    const done = statusOrThrow(await ledger.propose(group, action, signal), what)
    const vacated =
      action.type === 'write-off' ? positionVacatedBy(action.node, plan?.roster ?? [], members) : undefined
    if (vacated === undefined) return done
    return statusOrThrow(await ledger.propose(group, { ...action, node: vacated } as LedgerAction, signal), what)
  }

  return {
    acceptPlan,
    assertPossible(plan) {
      const objection = validator.runsLocally(plan) ? validator.check(plan, undefined) : undefined
      if (objection === undefined) return
      const error = new FleetError('refused', objection.reason, { detail: { refused: objection.refused } })
      planRefused(note, plan.bytes, plan, error)
      throw error
    },

    async draft(group, scope, signal) {
      const ledger = await readOrThrow(group, signal)
      const all = members.all()
      const ofGroup = all.filter(member => member.group === group)
      return draftOf(ledger, scope, all, await selectedAmong(ofGroup, scope, signal))
    },

    async submit(bytes, signal) {
      let plan: Statement<Plan> | undefined
      try {
        plan = openPlan(trust.demand(), bytes)
        // Hosts advance their trusted clock to the newest signed time, so a future plan would open windows and expire
        // plans early. A deployer's plan is checked against the wall clock, or a series of plans could push that time
        // forward.
        assertNotFromTheFuture(plan, isDeployerPlan(trust.demand().policy, plan) ? wallClock() : latest())
        return await submit(plan, signal)
      } catch (error) {
        planRefused(note, bytes, plan, error)
        throw error
      }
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

    status: async (group, signal) => viewOf(await readEffective(group, signal)),

    async survey(signal) {
      const limit = timeLimit(OPTIONAL_READ_TIMEOUT_MS, signal)
      const uncached = groupsOfMembers().filter(group => ledger.follow(group) && ledger.known(group) === undefined)
      await Promise.allSettled(uncached.map(group => ledger.read(group, limit)))
    },
    list: () =>
      groupsOfMembers()
        .flatMap(group => ledger.known(group) ?? [])
        .filter(value => value.phase !== 'idle')
        .map(view),

    history: async (group, signal) => historyOf((await readEffective(group, signal)).value),
    stop: observer.stop,

    blockersOf,
    explain: createExplanations({ network, groups: ledger, blockersOf, members, layers: layers.all, drains }),
  }
}

/** Throws `refused` for a repeat: the ledger would call it rolled back while every host stays on its image. */
function assertUndoable(value: LedgerValue, plan: Plan): void {
  if (repeatOf(value, plan) === null) return
  const { group, generation, history } = value
  const earlier = history.findLast(
    ({ layer, image, end }) => layer === plan.layer && image !== plan.image && end?.phase === 'done',
  )
  const undo = `fleetctl rollout undo --group ${group}`
  const abort = isOver(value.phase) ? '' : `"fleetctl rollout abort --group ${group}", then `
  const remedy =
    earlier === undefined
      ? `run "${undo}" with a current fleetctl, which looks for an earlier image`
      : `to go back to ${earlier.version}, run ${abort}"${undo} --to ${earlier.generation}"`
  throw new FleetError(
    'refused',
    `cannot undo generation ${generation} by an order: it repeats ${plan.version}, so every host would stay on that image; ${remedy}`,
  )
}

function actionOf(order: Statement<Order>, { generation, wave }: LedgerValue, now: Millis): LedgerAction {
  const { verb, reason, node } = order.body
  const signed = { reason, now, order: order.bytes, signedAt: order.clock }
  if (verb !== 'write-off') return { type: verb, ...signed, meant: { generation, wave } }
  if (node === undefined) throw new FleetError('bad-input', 'a write-off order must name a node')
  return { type: 'write-off', node, ...signed }
}

function objectionError({ refused, reason }: PlanRejection, { generation, phase }: LedgerValue): FleetError {
  const conflict = refused === 'stale' || refused === 'replayed'
  return new FleetError(conflict ? 'conflict' : 'refused', reason, { detail: { generation, phase, refused } })
}
