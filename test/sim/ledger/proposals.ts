import { CHANGE_TIMEOUT_MS } from '../../../daemon/ledger/voter-offers.ts'
import { eraOf, type Plan } from '../../../protocol/index.ts'
import {
  createProposer,
  fastReject,
  isForwardableToAll,
  type LedgerAction,
  type LedgerValue,
  type ProposerInput,
  type ProposerOutcome,
  type VoterReply,
} from '../../../rollout/index.ts'
import { asJudged } from './planted.ts'
import type { Host, World } from './types.ts'
import { answer, judged } from './voters.ts'
import { isOfEra } from './world.ts'

/** How long a host waits for its delegate, and then avoids it. Shorter than in the daemon: faults last for 12 s. */
const PATIENCE = 2_500
const PASSED_OVER = 20_000

/**
 * One proposal, or one read if `action` is null. The host forwards it to a voter as daemon/ledger/forwarder.ts does, or
 * proposes it itself. Without `inTurn` it does not queue behind the host's other proposals.
 */
export function propose(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: (outcome: ProposerOutcome) => void,
  inTurn = action !== null,
): void {
  const delegate = delegateOf(world, host)
  if (delegate === undefined || action === null || !inTurn || !isForwardableToAll(action))
    return drive(world, host, action, done, inTurn)
  let over = false
  const end = (after: () => void) => (): void => {
    if (!over) after()
    over = true
  }
  const passOver = end(() => {
    world.tally['delegate-silent'] += 1
    host.passedOver.set(delegate.node, world.now + PASSED_OVER)
    propose(world, host, action, done)
  })
  const answer = (outcome: ProposerOutcome): void => {
    if (outcome.type === 'no-quorum') return world.deliver(delegate, host, passOver)
    const take = (): void => (isOfEra(host, outcome.value) ? done(outcome) : drive(world, host, action, done))
    world.deliver(delegate, host, end(take))
  }
  world.deliver(host, delegate, () => {
    world.tally.delegated += 1
    const planOf = ({ plan }: LedgerValue): Plan | undefined => judged(world, world.plan(plan))?.body
    const vain = fastReject(delegate.committed, action, planOf, delegate.clock())
    if (vain !== undefined) {
      world.tally['refused-in-vain'] += 1
      return answer(vain)
    }
    const began = delegate.clock()
    drive(world, delegate, action, outcome => {
      if (outcome.type !== 'no-quorum') delegate.committed = { value: outcome.value, at: began }
      answer(outcome)
    })
  })
  world.at(host, PATIENCE, passOver)
}

function delegateOf(world: World, host: Host): Host | undefined {
  if (!world.schedule.delegates) return undefined
  for (const node of host.first.voters) {
    if (node === host.node) return undefined
    const voter = world.hosts.get(node)
    if (voter?.alive && world.now >= (host.passedOver.get(node) ?? 0)) return voter
  }
  return undefined
}

/**
 * Runs the real proposer at this host. Its proposals run one at a time, and are lost when its daemon is killed.
 */
function drive(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: (outcome: ProposerOutcome) => void,
  inTurn = action !== null,
): void {
  if (inTurn && host.busy) {
    host.waiting.push(() => drive(world, host, action, done))
    return
  }
  if (inTurn) host.busy = true
  const proposer = createProposer({
    self: host.node,
    first: host.first,
    round: host.round,
    action: action?.type === 'start' ? { ...action, plan: asJudged(world, action.plan) } : action,
    plan: id => judged(world, world.plan(id)),
    random: world.random,
  })
  const { life } = host
  let over = false
  let wake = 0
  const ask = (voter: Host, serial: number, request: Parameters<typeof answer>[2]): void => {
    const hear = (reply: VoterReply) => (): void => {
      // A recovery is believed only from an operator.
      if (reply.type === 'moved' && !isOfEra(host, reply.first)) return
      input({ type: 'reply', from: voter.node, serial, reply })
    }
    if (voter === host)
      return world.at(host, 0, () => answer(world, voter, request, reply => world.at(host, 0, hear(reply))))
    world.deliver(host, voter, () => answer(world, voter, request, reply => world.deliver(voter, host, hear(reply))))
  }
  const end = (outcome: ProposerOutcome): void => {
    over = true
    if (inTurn) {
      host.busy = false
      host.waiting.shift()?.()
    }
    done(outcome)
  }
  const era = eraOf(host.first.epoch)
  const input = (next: ProposerInput): void => {
    // Drop input from before a restart.
    if (over || host.life !== life) return
    // A recovery has replaced these voters.
    if (eraOf(host.first.epoch) > era) return end({ type: 'no-quorum', reason: 'recovered' })
    for (const effect of proposer.step(host.clock(), next)) {
      switch (effect.type) {
        case 'ask': {
          const voter = world.hosts.get(effect.voter)
          if (voter !== undefined) ask(voter, effect.serial, effect.request)
          break
        }
        case 'wakeAt': {
          wake += 1
          const mine = wake
          world.at(host, Math.max(0, effect.at - host.clock()), () => {
            if (mine === wake) input({ type: 'wake' })
          })
          break
        }
        case 'done':
          if (
            effect.first.epoch > host.first.epoch ||
            (effect.first.epoch === host.first.epoch && effect.round > host.round)
          ) {
            host.first = effect.first
            host.round = effect.round
          }
          // A refusal carries a committed value too.
          if (effect.outcome.type !== 'no-quorum') world.learn(effect.outcome.value)
          end(effect.outcome)
          break
        default:
          effect satisfies never
      }
    }
  }
  // With churn the voters may be gone for good, and the next proposal must get its turn to find the new ones.
  if (world.schedule.churn !== undefined)
    world.at(host, CHANGE_TIMEOUT_MS, () => over || end({ type: 'no-quorum', reason: 'timed out' }))
  input({ type: 'begin' })
}
