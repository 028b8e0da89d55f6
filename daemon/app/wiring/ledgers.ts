import {
  type Address,
  type Digest,
  encodeDocument,
  type FleetError,
  type NodeId,
  type Plan,
  type Statement,
} from '../../../protocol/index.ts'
import { isOver, type LedgerValue, type Objection } from '../../../rollout/index.ts'
import {
  createGroups,
  createLocal,
  createOwnLedger,
  createPlans,
  type Groups,
  type Local,
  type Plans,
} from '../../ledger/index.ts'
import { createLedgers, type Ledgers } from '../../ledger/registers.ts'
import type { Ground } from './context.ts'

/** The register of each group, and the plans that they are about. */
export interface GroupLedgers {
  readonly plans: Plans
  readonly ledgers: Ledgers
  readonly groups: Groups
  readonly local: Local
  /** Whether a rollout that is not over brings this image to anybody, be it on the way to another. */
  isBrought(image: Digest): boolean
}

/** What is done about what a ledger says. */
export interface Obedience {
  observe(value: LedgerValue): void
  /** This node's own ledger says something else now. */
  observeOwn(): void
  /** A layer of this host holds a permit. */
  bound(): boolean
  objection(plan: Statement<Plan>): Objection | undefined
  refuseForged(plan: Uint8Array, reason: FleetError): void
}

export function createGroupLedgers(ground: Ground, obedience: () => Obedience): GroupLedgers {
  const { dataDir, network, trust, roster, now, latest, random, log } = ground
  const addresses = (node: NodeId): readonly Address[] => roster.find(node)?.addresses ?? []
  const isGoneBy = (plan: Statement<Plan>): boolean => groups.isGoneBy(plan)
  const plans = createPlans(
    plan => {
      const value = groups.known(plan.body.group)
      if (value?.plan === plan.id) obedience().observe(value)
      else local.look()
    },
    plan => roster.members()?.dropDocument(encodeDocument('plan', plan.bytes)),
    // At the start nobody can be told to forget one yet, and no ledger is known: the next new plan clears away what is too much.
    plan => roster.members() === undefined || isGoneBy(plan),
  )
  const ledgers = createLedgers({
    network,
    trust,
    store: dataDir.ledger,
    plan: plans.get,
    isGoneBy,
    addresses,
    isHere: node => roster.find(node)?.status === 'alive',
    isGroup: group =>
      trust.demand().chain.some(({ body }) => body.groups[group] !== undefined) ||
      roster.all().some(member => member.group === group),
    objection: plan => obedience().objection(plan)?.reason,
    onForged: (plan, reason) => obedience().refuseForged(plan, reason),
    now,
    latest,
    random,
    log,
  })
  const groups: Groups = createGroups({
    trust,
    network,
    access: ledgers.access,
    isOfEra: ledgers.isOfEra,
    believe: ledgers.believe,
    believed: ledgers.believed,
    members: () => ({
      knows: node => node === network.self || roster.knows(node),
      links: roster.members()?.links() ?? [],
      alive: roster.all().flatMap(({ id, status }) => (status === 'alive' && id !== network.self ? [id] : [])),
    }),
    addresses,
    onValue(value) {
      ledgers.believe(value)
      obedience().observe(value)
    },
    now,
    random,
    log,
  })
  const group = (): string => ground.present.labels.group
  const local: Local = createLocal({
    ...{ node: network.self, group, groups, plans, now, latest, random, log },
    own: createOwnLedger({
      ...{ node: network.self, group, store: dataDir.local },
      fleet: () => trust.demand().fleet,
      onChange: () => obedience().observeOwn(),
    }),
    objection: plan => obedience().objection(plan),
    bound: () => obedience().bound(),
    onLoaded: () => obedience().observeOwn(),
  })
  /** By the ledger of its group. Whoever carries it out alone may come for it as long as it is good. */
  const isBehind = ({ id, body }: Statement<Plan>): boolean => {
    const value = groups.known(body.group)
    if (body.coordination === 'local' || value === undefined || value.generation < body.generation) return false
    return value.plan !== id || isOver(value.phase)
  }
  const isBrought = (image: Digest): boolean =>
    plans.newest().some(plan => {
      const { body } = plan
      const leadsBy = body.lineage.some(past => past.barrier && past.image === image)
      return (body.image === image || leadsBy) && now() <= body.notAfter && !isBehind(plan)
    })
  return { plans, ledgers, groups, local, isBrought }
}
