import type { Logger } from 'pino'
import {
  assertMayOrder,
  assertNotFromTheFuture,
  type Digest,
  FleetError,
  isDeployerPlan,
  type Millis,
  type NodeId,
  type Order,
  openKeptPlan,
  openOrder,
  openPlan,
  openSentPlan,
  type Plan,
  type Random,
  type RolloutHistory,
  type RolloutStatusView,
  type Statement,
} from '../../protocol/index.ts'
import { type Action, isOfHost, type LedgerValue, type Objection, objectionTo } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { Latest } from '../base/trusted-clock.ts'
import type { Noting } from '../cluster/audit/index.ts'
import type { MemberLookup } from '../cluster/members/lookup.ts'
import type { Trust } from '../cluster/trust/index.ts'
import type { Proposal } from '../ledger/access.ts'
import type { Groups } from '../ledger/cache.ts'
import type { Local, Ruling } from '../ledger/local.ts'
import type { Plans } from '../ledger/plans.ts'
import { refusalError } from '../ledger/refusal-error.ts'
import type { Network } from '../network/index.ts'
import { orderRefused, orderTaken, phaseSeen, planAccepted, planRefused, refusedUnasked } from './audit-entries.ts'
import { serveConfirmations } from './confirmation.ts'
import { type Draft, draftOf, type Scope } from './draft.ts'
import type { Drains } from './drains.ts'
import { createExplanations } from './explain.ts'
import type { Layer } from './layer.ts'
import { placeLeftBy } from './predecessors.ts'
import { createUpkeep } from './rollout-timers.ts'
import { historyOf, statusOf } from './status.ts'

/** Plans that expired before they came here are told of for so long after they were signed. */
const RECENT = 60 * 60_000
/** How long voters are waited for where this node can do without them. Milliseconds. */
const NO_VOTERS = 5_000

export interface Rollouts {
  draft(group: string, scope: Scope, signal: AbortSignal): Promise<Draft>
  submit(plan: Uint8Array, signal: AbortSignal): Promise<RolloutStatusView>
  order(order: Uint8Array, signal: AbortSignal): Promise<RolloutStatusView>
  status(group: string, signal: AbortSignal): Promise<RolloutStatusView>
  /** Of the groups whose ledgers this node knows: its own, those that it votes for, and those that it has heard or been asked of. */
  list(): readonly RolloutStatusView[]
  /** Gets to know the ledgers of all groups that there are, as far as they can be read now, and follows them from then on. */
  survey(signal: AbortSignal): Promise<void>
  history(group: string, signal: AbortSignal): Promise<RolloutHistory>
  explain(node: NodeId, signal: AbortSignal): Promise<string>
  /**
   * A plan reached this node, by gossip or, `before`, from its own disk. What may not be begun is said in the log and does nothing. Throws unless
   * enough operators signed it.
   */
  acceptPlan(bytes: Uint8Array, before: boolean): Statement<Plan>
  /** Throws `refused` for a plan that this node would have to carry out by itself and may not, whatever any ledger says. */
  assertPossible(plan: Statement<Plan>): void
  /** What this node, as a voter, has against a plan that somebody proposes; the audit log is told. What only the ledger can tell is left to it. */
  objection(plan: Statement<Plan>): Objection | undefined
  /** Somebody sent this node, or proposed to it as a voter, what is no plan that enough operators signed; the audit log is told. */
  refuseForged(plan: Uint8Array, reason: FleetError): void
  /** The ledger of our group is known to say this. */
  observe(value: LedgerValue): void
  /** This node's own ledger says something else now. */
  observeOwn(): void
  /** Another policy is in force. */
  policyChanged(): void
  /** A layer of this host holds a permit. */
  bound(): boolean
  stop(): void
}

export interface RolloutsInit {
  readonly trust: Trust
  readonly network: Network
  readonly groups: Groups
  readonly plans: Plans
  readonly local: Local
  readonly layers: readonly Layer[]
  /** The ledger that is in force on this host says this. */
  readonly onRuling: (value: LedgerValue, plan: Statement<Plan> | undefined) => void
  readonly drains: Pick<Drains, 'observe' | 'report'>
  readonly members: MemberLookup
  readonly group: () => string
  /** Sends a plan on its way to all members and to the disk. */
  readonly spread: (plan: Statement<Plan>) => Promise<void>
  /** Nobody has taken this host out of service. */
  readonly isFree: () => boolean
  /** A ledger goes by a plan that is not known here. */
  readonly onLack: () => void
  readonly note: Noting
  /** What the audit log told last of the rollouts of this group. */
  readonly noted: { readonly plan: string | undefined; readonly phase: string | undefined }
  readonly now: () => Millis
  readonly latest: Latest
  readonly random: Random
  readonly log: Logger
}

export function createRollouts(init: RolloutsInit): Rollouts {
  const { trust, network, groups, plans, local, layers, drains, members, now, latest, log, note } = init
  const unasked = refusedUnasked(note)
  let noted = init.noted
  const upkeep = createUpkeep({ groups, members, now, random: init.random, log })
  const ownUpkeep = createUpkeep({
    groups: {
      // What this host had to do by itself may have been overtaken, and `propose` would tell the group of it.
      propose: async (_group, action, signal) =>
        local.own() === undefined
          ? { type: 'no-quorum', reason: 'this host goes by the ledger of its group' }
          : local.ledger.propose(action, signal),
    },
    ...{ members, now: latest, random: init.random, log },
  })

  const groupsOfMembers = (): string[] => [...new Set(members.all().map(member => member.group))]

  /** Plans that were asked for because a ledger goes by them. */
  const lacked = new Set<Digest>()
  let observed: { readonly value: LedgerValue; readonly plan: Digest | undefined } | undefined

  const observe = (value: LedgerValue): void => {
    // It may have been refused, as one that the policy of now lets nobody begin.
    if (value.plan !== null && !lacked.has(value.plan) && plans.get(value.plan) === undefined) {
      lacked.add(value.plan)
      init.onLack()
    }
    if (value.group !== init.group()) return
    const plan = value.plan === null ? undefined : plans.get(value.plan)
    obey()
    drains.observe(value)
    upkeep.observe(value, plan)
    giveBackForgotten(value)
    if (value !== observed?.value || plan?.id !== observed.plan) local.look()
    observed = { value, plan: plan?.id }
  }

  const observeOwn = (): void => {
    obey()
    const own = local.own()
    if (own === undefined) return
    ownUpkeep.observe(own.value, own.plan)
    giveBackForgotten(own.value)
    local.look()
  }

  /** Tells the layers of the ledger that is in force on this host. */
  const obey = (): void => {
    const ruling = local.ruling()
    if (ruling === undefined) return
    tell(ruling.value, ruling.plan)
    init.onRuling(ruling.value, ruling.plan)
  }

  /** Tells the audit log of a plan once the ledger names it, and of every phase since. */
  const tell = (value: LedgerValue, plan: Statement<Plan> | undefined): void => {
    if (plan === undefined) return
    if (noted.plan !== plan.id) planAccepted(note, plan)
    const phase = `${value.generation} ${value.phase}`
    if (noted.phase !== phase) phaseSeen(note, value)
    noted = { plan: plan.id, phase }
  }

  /** A permit granted right before the daemon was killed, of a generation that has ended since: nobody else would give it back. One for the host as a whole is given back by who asked for it. */
  const giveBackForgotten = (value: LedgerValue): void => {
    const permit = value.permits.find(held => held.node === network.self && !isOfHost(held))
    if (permit === undefined || !layers.every(layer => layer.idle())) return
    if (layers[0] !== undefined) return layers[0].giveBack(permit)
    // Its layers were taken out of the configuration, or it never had any.
    if (!init.isFree()) return
    const { token } = permit
    const reason = 'this host has no layers'
    local.ledger
      .propose(
        { type: 'release', node: network.self, token, outcome: 'skipped', reason, now: now() },
        timeLimit(NO_VOTERS),
      )
      .catch(error => log.debug({ err: error }, 'a permit that nobody uses could not be given back yet'))
  }

  const objection = (
    plan: Statement<Plan>,
    value: LedgerValue | undefined,
    isCurrent = false,
  ): Objection | undefined => {
    latest.signed(plan.clock)
    const against = objectionTo(plan, {
      now: latest(),
      policy: trust.demand().policy,
      members: members.all().filter(({ status }) => status !== 'left'),
      value,
      isCurrent,
    })
    // What was too late once stays so, also when this host is killed now and its clock set back.
    if (against?.refused === 'expired' && local.isOurs(plan)) void latest.keep()
    return against
  }

  const sayRefused = (plan: Statement<Plan>, { refused, reason }: Objection): void =>
    log.warn({ event: 'plan-refused', plan: plan.id, group: plan.body.group, refused, reason }, `refused: ${reason}`)

  /** A node that joins is given all that its group ever did: that is no attempt to do it again. */
  const isNews = (plan: Statement<Plan>, { refused }: Objection): boolean =>
    refused !== 'replayed' && (now() <= plan.body.notAfter || now() - plan.clock < RECENT)

  const acceptPlan = (bytes: Uint8Array, before: boolean): Statement<Plan> => {
    const plan = before ? openKeptPlan(trust.demand(), bytes) : openSentPlan(trust.demand(), bytes, groups.isGoneBy)
    const value = groups.known(plan.body.group)
    // It is kept all the same: here the policy may be the older one, and a plan that no ledger names does nothing. While the disk is read nothing is known to measure it by.
    const against = plans.get(plan.id) === undefined && members.all().length > 0 ? objection(plan, value) : undefined
    if (against !== undefined) {
      sayRefused(plan, against)
      if (!before && isNews(plan, against)) unasked(bytes, plan, new FleetError('refused', against.reason))
    }
    plans.add(plan)
    if (value?.plan === plan.id) observe(value)
    return plan
  }

  const demandValue = async (group: string, signal: AbortSignal): Promise<LedgerValue> => {
    const value = await groups.read(group, signal)
    if (value === null) {
      throw new FleetError(
        'no-quorum',
        `too few voters of the ledger of group ${group} answer; see "fleetctl ledger show ${group}" and bring their hosts back`,
      )
    }
    return value
  }

  const view = (value: LedgerValue): RolloutStatusView =>
    viewOf({ value, plan: value.plan === null ? undefined : plans.get(value.plan) })

  const viewOf = ({ value, plan }: Ruling): RolloutStatusView =>
    statusOf(value, plan, node => members.find(node)?.name ?? node)

  /** What the group's voters say or, where none can be reached and this host goes by its own ledger, what that says. */
  const rulingOn = async (group: string, signal: AbortSignal): Promise<Ruling> => {
    const own = group === init.group() ? local.own() : undefined
    if (own === undefined) {
      const value = await demandValue(group, signal)
      return { value, plan: value.plan === null ? undefined : plans.get(value.plan) }
    }
    const value = await groups.read(group, timeLimit(NO_VOTERS, signal))
    if (value !== null) return { value, plan: value.plan === null ? undefined : plans.get(value.plan) }
    const { reason } = own.value
    const alone = 'no voter of the group can be reached, and this is what this host has done by itself'
    return { ...own, value: { ...own.value, reason: reason === '' ? alone : `${reason}; ${alone}` } }
  }

  const settle = (answer: Proposal, what: string): RolloutStatusView => {
    // `unchanged`: it is so already, most likely because an earlier try of this very proposal did get through.
    if (answer.type === 'committed' || (answer.type === 'refused' && answer.refusal.refused === 'unchanged'))
      return view(answer.value)
    if (answer.type === 'no-quorum') throw new FleetError('no-quorum', `${what}: ${answer.reason}`)
    throw refusalError(what, answer.refusal, answer.value)
  }

  serveConfirmations(network, members)

  const submit = async (plan: Statement<Plan>, signal: AbortSignal): Promise<RolloutStatusView> => {
    const { group } = plan.body
    // Measured before anybody else hears of it; voters measure it again.
    const value = await (local.isOurs(plan)
      ? groups.read(group, timeLimit(NO_VOTERS, signal))
      : demandValue(group, signal))
    if (value === null) return submitAlone(plan)
    const against = objection(plan, value, true)
    if (against !== undefined) {
      sayRefused(plan, against)
      throw objectionError(against, value)
    }
    // The plan reaches the disk here and is on its way to the others before the ledger names it.
    plans.add(plan)
    await init.spread(plan)
    const answer = await groups.propose(group, { type: 'start', plan, now: now() }, signal)
    log.info(
      { group, generation: plan.body.generation, image: plan.body.version, result: answer.type },
      `plan ${plan.body.generation} for group ${group} was submitted`,
    )
    return settle(answer, `plan ${plan.body.generation} for group ${group}`)
  }

  /** No voter can be reached, and this node may carry it out by itself. */
  const submitAlone = async (plan: Statement<Plan>): Promise<RolloutStatusView> => {
    const against = objection(plan, undefined)
    if (against !== undefined) {
      sayRefused(plan, against)
      throw new FleetError('refused', against.reason, { detail: { refused: against.refused } })
    }
    plans.add(plan)
    await init.spread(plan)
    const answer = await local.begin(plan)
    return settle(answer, `plan ${plan.body.generation} for group ${plan.body.group}`)
  }

  const carryOut = async (order: Statement<Order>, signal: AbortSignal): Promise<RolloutStatusView> => {
    const { group, generation, verb } = order.body
    const value = await demandValue(group, signal)
    if (value.generation !== generation) {
      throw new FleetError(
        'conflict',
        `the order to ${verb} is for generation ${generation}, and generation ${value.generation} is the newest of group ${group}`,
        { detail: { generation: value.generation } },
      )
    }
    assertMayOrder(trust.demand(), order, value.history.find(past => past.generation === generation)?.layer)
    const action = actionOf(order, value, now())
    const what = `${verb} of generation ${generation}`
    const done = settle(await groups.propose(group, action, signal), what)
    const roster = value.plan === null ? undefined : plans.get(value.plan)?.body.roster
    const place = action.type === 'write-off' ? placeLeftBy(action.node, roster ?? [], members) : undefined
    if (place === undefined) return done
    return settle(await groups.propose(group, { ...action, node: place } as Action, signal), what)
  }

  return {
    acceptPlan,
    objection(plan) {
      const against = objection(plan, undefined)
      if (against !== undefined) {
        sayRefused(plan, against)
        unasked(plan.bytes, plan, new FleetError('refused', against.reason))
      }
      return against
    },
    assertPossible(plan) {
      const against = local.isOurs(plan) ? objection(plan, undefined) : undefined
      if (against === undefined) return
      const error = new FleetError('refused', against.reason, { detail: { refused: against.refused } })
      planRefused(note, plan.bytes, plan, error)
      throw error
    },
    refuseForged: (plan, reason) => unasked(plan, undefined, reason),
    observe,
    observeOwn,
    policyChanged() {
      for (const layer of layers) layer.consentChanged()
    },
    bound: () => layers.some(layer => layer.bound()),

    async draft(group, scope, signal) {
      return draftOf(await demandValue(group, signal), scope, members.all())
    },

    async submit(bytes, signal) {
      let plan: Statement<Plan> | undefined
      try {
        plan = openPlan(trust.demand(), bytes)
        // Every host takes the newest signed time that it sees for one that has passed: windows and expiries would come early everywhere.
        // A deployer is held to the clock itself, or it could push that time forward with plan after plan.
        assertNotFromTheFuture(plan, isDeployerPlan(trust.demand().policy, plan) ? now() : latest())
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
        const status = await carryOut(order, signal)
        orderTaken(note, order, status.phase)
        return status
      } catch (error) {
        orderRefused(note, bytes, order, error)
        throw error
      }
    },

    status: async (group, signal) => viewOf(await rulingOn(group, signal)),

    async survey(signal) {
      const limit = timeLimit(NO_VOTERS, signal)
      const strange = groupsOfMembers().filter(group => groups.follow(group) && groups.known(group) === undefined)
      await Promise.allSettled(strange.map(group => groups.read(group, limit)))
    },
    list: () =>
      groupsOfMembers()
        .flatMap(group => groups.known(group) ?? [])
        .filter(value => value.phase !== 'idle')
        .map(view),

    history: async (group, signal) => historyOf((await rulingOn(group, signal)).value),
    stop() {
      upkeep.stop()
      ownUpkeep.stop()
      local.stop()
    },

    explain: createExplanations({ network, groups, members, layers, drains }),
  }
}

function actionOf(order: Statement<Order>, { generation, wave }: LedgerValue, now: Millis): Action {
  const { verb, reason, node } = order.body
  if (verb !== 'write-off') return { type: verb, reason, now, meant: { generation, wave } }
  if (node === undefined) throw new FleetError('bad-input', 'a write-off names its node')
  return { type: 'write-off', node, reason, now }
}

function objectionError({ refused, reason }: Objection, { generation, phase }: LedgerValue): FleetError {
  const conflict = refused === 'stale' || refused === 'replayed'
  return new FleetError(conflict ? 'conflict' : 'refused', reason, { detail: { generation, phase, refused } })
}
