import { CHANGE_TIMEOUT_MS } from '../../../daemon/ledger/voter-offers.ts'
import { eraOf } from '../../../protocol/index.ts'
import {
  createProposer,
  fastReject,
  isForwardableToAll,
  type LedgerAction,
  type ProposerInput,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
} from '../../../rollout/index.ts'
import { admission, fromRogue, whyForbidden } from './admission.ts'
import { answerOnceCaughtUp } from './catch-up.ts'
import { asJudged } from './planted.ts'
import type { Host, World } from './types.ts'
import { judged } from './voters.ts'
import { believedBy, isOfEra, useVotersOf } from './world.ts'

/** How long a host waits for its delegate, and then avoids it. Shorter than in the daemon: faults last for 12 s. */
const PATIENCE = 2_500
const PASSED_OVER = 20_000

/** How often a proposal follows the ledger to other voters. */
const MAX_MOVES = 3

type Done = (outcome: ProposerOutcome) => void

/**
 * One proposal, or one read if `action` is null, as daemon/ledger/quorum.ts makes it: a voter is asked to propose, and
 * a read goes to one only if it fails here. Without `inTurn` it does not queue behind the host's other proposals.
 */
export function propose(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: Done,
  inTurn = action !== null,
): void {
  if (action === null)
    return drive(world, host, null, own =>
      own.type === 'no-quorum' ? forward(world, host, null, outcome => done(outcome ?? own)) : done(own),
    )
  const attempt = (moves: number): void => {
    const { epoch } = believedBy(host)
    forward(world, host, action, outcome => {
      if (outcome !== undefined) return done(outcome)
      const retry: Done = own =>
        own.type === 'no-quorum' && believedBy(host).epoch !== epoch && moves < MAX_MOVES
          ? attempt(moves + 1)
          : done(own)
      drive(world, host, action, retry, inTurn)
    })
  }
  attempt(0)
}

/** The voters to ask, in order, as daemon/ledger/forwarder.ts chooses them. */
function delegatesOf(world: World, host: Host, action: LedgerAction | null): Host[] {
  const { voters } = believedBy(host)
  const own = voters.indexOf(host.node)
  if (own >= 0 && !(world.schedule.delegates && isForwardableToAll(action))) return []
  const nodes = own >= 0 ? voters.slice(0, own) : world.schedule.delegates ? voters : world.random.shuffle(voters)
  const alive = nodes.flatMap(node => world.hosts.get(node) ?? []).filter(voter => voter.alive)
  const isPreferred = ({ node }: Host): boolean => world.now >= (host.passedOver.get(node) ?? 0)
  return [...alive.filter(isPreferred), ...(own >= 0 ? [] : alive.filter(voter => !isPreferred(voter)))]
}

/** Asks one voter after another. The outcome is undefined if none gave a usable one. */
function forward(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: (outcome?: ProposerOutcome) => void,
): void {
  const { life } = host
  const askFirst = ([delegate, ...others]: readonly Host[]): void => {
    if (delegate === undefined) return done()
    let isOver = false
    const end = (outcome?: ProposerOutcome): void => {
      if (isOver || host.life !== life) return
      isOver = true
      if (outcome === undefined) {
        world.tally['delegate-silent'] += 1
        host.passedOver.set(delegate.node, world.now + PASSED_OVER)
        return askFirst(others)
      }
      if (outcome.type === 'no-quorum') return done(outcome)
      if (!isOfEra(host, outcome.value)) return done()
      useVotersOf(host, outcome.value)
      done(outcome)
    }
    world.deliver(host, delegate, () =>
      proposeFor(world, host, delegate, action, outcome => world.deliver(delegate, host, () => end(outcome))),
    )
    world.at(host, PATIENCE, end)
  }
  askFirst(delegatesOf(world, host, action))
}

/** Proposes for another member, as daemon/ledger/proposal-server.ts does. An error has no outcome. */
export function proposeFor(
  world: World,
  from: Host,
  voter: Host,
  asked: LedgerAction | null,
  done: (outcome?: ProposerOutcome) => void,
): void {
  const { voters } = voter.memory?.first ?? believedBy(voter)
  if (!voters.includes(voter.node)) return done()
  const reason = asked === null || voters.includes(from.node) ? undefined : whyForbidden(world, from, voter, asked)
  if (reason !== undefined) {
    if (from === world.rogue) world.tally['rogue-forbidden'] += 1
    return done({ type: 'no-quorum', reason })
  }
  const action = asked !== null && from === world.rogue ? fromRogue(world, voter, asked) : asked
  world.tally.delegated += 1
  if (action?.type === 'release') world.tally['release-forwarded'] += 1
  if (action?.type === 'grant' && action.drain === true) world.tally['drain-forwarded'] += 1
  const vain =
    action === null
      ? undefined
      : fastReject(voter.committed, action, id => judged(world, world.plan(id)), voter.clock())
  if (vain !== undefined) {
    world.tally['refused-in-vain'] += 1
    return done(vain)
  }
  const began = voter.clock()
  drive(world, voter, action, outcome => {
    if (outcome.type === 'no-quorum') return done()
    voter.committed = { value: outcome.value, at: began }
    done(outcome)
  })
}

/** Serves a request to a voter, as daemon/ledger/voter-server.ts does. */
export function serve(
  world: World,
  from: Host,
  voter: Host,
  request: VoterRequest,
  reply: (reply: VoterReply) => void,
): void {
  const vote = (): void =>
    answerOnceCaughtUp(world, voter, request, said => {
      if (said.type === 'installed') useVotersOf(voter, voter.disk?.first)
      reply(said)
    })
  if (from === voter || request.type === 'read') return vote()
  const decide = (hasVerified: boolean): void => {
    const verdict = admission(world, from, voter, request)
    // In the daemon other requests can come between the admission and the vote.
    if (verdict === 'vote') return from === world.rogue ? world.at(voter, world.random.int(20), vote) : vote()
    if (verdict === 'verify') {
      if (hasVerified) return reply({ type: 'illegal', reason: 'unconfirmed' })
      world.tally['install-verified'] += 1
      return propose(world, voter, null, () => decide(true))
    }
    if (verdict !== 'proxy') return reply(verdict)
    // Only the rogue poses as 0.1, and it needs no reply.
    world.tally['accept-proxied'] += 1
    if (request.type === 'accept') proposeFor(world, from, voter, request.change?.action ?? null, () => undefined)
  }
  if (request.type === 'install' || voter.memory?.first.epoch === request.epoch) return decide(false)
  // A read applies a recovery that the voter has received.
  answerOnceCaughtUp(world, voter, { type: 'read', group: request.group, epoch: request.epoch }, own =>
    own.type === 'moved' ? reply(own) : decide(false),
  )
}

/**
 * Runs the real proposer at this host. Its proposals run one at a time, and are lost when its daemon is killed.
 */
export function drive(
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
    first: believedBy(host),
    isUnverified: believedBy(host) !== host.first && world.broken !== 'hearsay-installed',
    mayWrite: voters => voters.includes(host.node),
    round: host.round,
    action: action?.type === 'start' ? { ...action, plan: asJudged(world, action.plan) } : action,
    plan: id => judged(world, world.plan(id)),
    rules: host.member.view.rules,
    random: world.random,
  })
  const { life } = host
  let over = false
  let wake = 0
  const ask = (voter: Host, serial: number, request: VoterRequest): void => {
    const hear = (reply: VoterReply) => (): void => {
      // A recovery is believed only from an operator.
      if (reply.type === 'moved' && !isOfEra(host, reply.first)) return
      input({ type: 'reply', from: voter.node, serial, reply })
    }
    if (voter === host)
      return world.at(host, 0, () => serve(world, host, voter, request, reply => world.at(host, 0, hear(reply))))
    world.deliver(host, voter, () =>
      serve(world, host, voter, request, reply => world.deliver(voter, host, hear(reply))),
    )
  }
  const end = (outcome: ProposerOutcome): void => {
    over = true
    const reached = proposer.reached()
    if (!reached.isUnverified && isOfEra(host, reached.first)) useVotersOf(host, reached.first)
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
          if (!effect.isUnverified) useVotersOf(host, effect.first)
          if (effect.first.epoch === host.first.epoch) host.round = Math.max(host.round, effect.round)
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
