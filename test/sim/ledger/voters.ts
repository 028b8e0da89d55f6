import { openPlan, type Plan, type Statement } from '../../../protocol/index.ts'
import { type VoterReply, type VoterRequest, validatePlan, vote } from '../../../rollout/index.ts'
import { plansStartedBy } from '../../../rollout/ledger/state/value.ts'
import { AUTHORITY } from './fleet.ts'
import { asJudged, withoutExpired } from './planted.ts'
import type { Host, World } from './types.ts'

/** Caches signature checks, since every simulation run uses the same plan objects. */
const believed = new WeakSet<Statement<Plan>>()
function isSigned(plan: Statement<Plan>): boolean {
  if (believed.has(plan)) return true
  try {
    openPlan(AUTHORITY, plan.bytes)
  } catch {
    return false
  }
  believed.add(plan)
  return true
}

/** Runs the real acceptor on a slow disk that may fail. */
export function answer(world: World, voter: Host, request: VoterRequest, reply: (reply: VoterReply) => void): void {
  const { broken, faulty, random, now } = world
  if (voter.silent) return
  const action = request.type === 'accept' ? request.change?.action : undefined
  const begins = action === undefined || action.type === 'batch' ? [] : plansStartedBy(action)
  // Mirrors the signature check in `decodeRequest`.
  if (broken !== 'unsigned-path' && !begins.every(isSigned)) return
  const result = vote(voter.memory, request, {
    self: voter.node,
    plan: id => judged(world, world.plan(id)),
    genesisVoters: () => world.begin.voters,
    planRejection: plan => rejectionAt(world, voter, plan),
    recovered: () => voter.recovered,
    now: voter.clock,
  })
  const said: VoterReply =
    broken === 'permits-expire' && (result.reply.type === 'state' || result.reply.type === 'promised')
      ? { ...result.reply, value: withoutExpired(result.reply.value, now) }
      : result.reply
  // Requests are answered in order, so the reply waits for pending disk writes.
  if (result.state === voter.memory) return world.at(voter, Math.max(0, voter.diskFreeAt - now), () => reply(said))
  if (broken === 'next-promise-dropped' && request.type === 'accept')
    result.state = { ...result.state!, promised: request.ballot }
  voter.memory = result.state
  world.steering.stored(result.state!, request)
  world.checks.stacks.stored(result.state!.value)
  if (broken === 'reply-before-persist') reply(said)
  if (faulty && random.int(400) === 0) {
    world.tally['voter-disk-refused'] += 1
    voter.silent = true
    return
  }
  voter.diskFreeAt = Math.max(voter.diskFreeAt, now) + random.int(faulty ? 12 : 4)
  const { state } = result
  world.at(voter, voter.diskFreeAt - now, () => {
    voter.disk = state
    voter.recall.lostUpTo = 0
    if (broken !== 'reply-before-persist') reply(said)
  })
}

/** Validates a new plan against the host's clock, policy and member list. */
function rejectionAt(world: World, host: Host, plan: Statement<Plan>): string | undefined {
  if (world.broken === 'unsigned-path') return undefined
  const members = world.all.map(({ node }, at) => ({ id: node, name: `n${at}`, group: 'web' }))
  return validatePlan(plan, { now: host.clock(), policy: AUTHORITY.policy, members, value: undefined })?.reason
}

export const judged = (world: World, plan: Statement<Plan> | undefined): Statement<Plan> | undefined =>
  plan === undefined ? undefined : asJudged(world, plan)
