import { CHANGE_TIMEOUT_MS } from '../../../daemon/ledger/reconfiguration/voter-offers.ts'
import { eraOf } from '../../../protocol/index.ts'
import {
  type Change,
  capabilitiesOfLedger,
  changeFor,
  createProposer,
  fastReject,
  isForwardableToAll,
  isRoutine,
  type LedgerAction,
  lingerMs,
  nextWrite,
  type ProposerInput,
  type ProposerOutcome,
  type VoterReply,
  type VoterRequest,
} from '../../../rollout/index.ts'
import { admission, fromRogue, whyForbidden } from './admission.ts'
import { answerOnceCaughtUp } from './catch-up.ts'
import { withJudgedPlans } from './planted.ts'
import type { Host, Queued, World } from './types.ts'
import { judged } from './voters.ts'
import { believedBy, isOfEra, useVotersOf } from './world.ts'

/**
 * How long a host waits for a voter to answer a forwarded proposal, and how long it then avoids a silent voter. Both
 * are shorter than in the daemon, because faults last only 12 s.
 */
const PATIENCE = 2_500
const PASSED_OVER = 20_000

/** The maximum number of times that a proposal is retried because the voter set has changed. */
const MAX_MOVES = 3

type Done = (outcome: ProposerOutcome) => void

/**
 * Runs one proposal, or a read if `action` is null, as daemon/ledger/client/quorum.ts does. Proposals are forwarded to a
 * voter. A read normally runs on this host, and is forwarded only on failure. A host with no connections to the voters
 * tries forwarding first. If `inTurn` is false, the request bypasses the host's proposal queue.
 */
export function propose(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: Done,
  inTurn = action !== null,
): void {
  if (action === null) {
    const readHere = (): void =>
      drive(world, host, null, own =>
        own.type === 'no-quorum' ? forward(world, host, null, outcome => done(outcome ?? own)) : done(own),
      )
    const isRemote = !believedBy(host).voters.includes(host.node) && (!world.faulty || world.random.int(2) === 0)
    if (!isRemote || !capabilitiesOfLedger(host.heard).batches) return readHere()
    return forward(world, host, null, outcome => (outcome?.type === 'committed' ? done(outcome) : readHere()))
  }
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

/** The voters to ask, in order, as daemon/ledger/client/forwarder.ts chooses them. */
function delegatesOf(world: World, host: Host, action: LedgerAction | null): Host[] {
  const { voters } = believedBy(host)
  const own = voters.indexOf(host.node)
  const joinsBatch = action !== null && isRoutine(action) && capabilitiesOfLedger(host.heard).batches
  if (own >= 0 && !(world.schedule.delegates && (joinsBatch || isForwardableToAll(action)))) return []
  const nodes = own >= 0 ? voters.slice(0, own) : world.schedule.delegates ? voters : world.random.shuffle(voters)
  const alive = nodes.flatMap(node => world.hosts.get(node) ?? []).filter(voter => voter.alive)
  const isPreferred = ({ node }: Host): boolean => world.now >= (host.passedOver.get(node) ?? 0)
  return [...alive.filter(isPreferred), ...(own >= 0 ? [] : alive.filter(voter => !isPreferred(voter)))]
}

/** Forwards a proposal to each voter in turn. Calls `done` with undefined if no voter returns a usable outcome. */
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
    world.onMessage?.(host, delegate, { type: 'proposal', body: action })
    world.deliver(host, delegate, () =>
      proposeFor(world, host, delegate, action, outcome => {
        if (outcome !== undefined) world.onMessage?.(delegate, host, { type: 'outcome', body: outcome })
        world.deliver(delegate, host, () => end(outcome))
      }),
    )
    world.at(host, PATIENCE, end)
  }
  askFirst(delegatesOf(world, host, action))
}

/** Proposes on behalf of another member, as daemon/ledger/client/proposal-server.ts does. On error, `done` gets undefined. */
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
  const answer: Done = outcome => {
    if (outcome.type === 'no-quorum') return done()
    voter.committed = { value: outcome.value, at: began }
    done(outcome)
  }
  drive(world, voter, action, answer, action !== null || capabilitiesOfLedger(voter.heard).batches)
}

/** Serves a request to a voter, as daemon/ledger/voter/server.ts does. */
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
    // Delay the vote on an attacker's request, to model the daemon handling other requests between authorizing a
    // request and voting on it.
    if (verdict === 'vote') return from === world.rogue ? world.at(voter, world.random.int(20), vote) : vote()
    if (verdict === 'verify') {
      if (hasVerified) return reply({ type: 'illegal', reason: 'unconfirmed' })
      world.tally['install-verified'] += 1
      return propose(world, voter, null, () => decide(true))
    }
    if (verdict !== 'proxy') return reply(verdict)
    // Send no reply: only the compromised member, posing as fleetd 0.1, takes this path.
    world.tally['accept-proxied'] += 1
    const action = request.type === 'accept' ? (request.change?.action ?? null) : undefined
    if (action !== undefined && action?.type !== 'batch') proposeFor(world, from, voter, action, () => undefined)
  }
  if (request.type === 'install' || voter.memory?.first.epoch === request.epoch) return decide(false)
  // Send the voter a read request first, to make it apply any recovery that it has received.
  answerOnceCaughtUp(world, voter, { type: 'read', group: request.group, epoch: request.epoch }, own =>
    own.type === 'moved' ? reply(own) : decide(false),
  )
}

/** Runs a proposal on this host, as rollout/ledger/paxos/client.ts does. Queued proposals are lost if the daemon dies. */
export function drive(
  world: World,
  host: Host,
  action: LedgerAction | null,
  done: Done,
  inTurn = action !== null,
): void {
  const judged = action && withJudgedPlans(world, action)
  if (!inTurn) return runProposer(world, host, judged, false, ([outcome]) => done(outcome!))
  host.waiting.push({ action: judged, since: world.now, done })
  writeNext(world, host)
}

function writeNext(world: World, host: Host): void {
  if (host.busy || host.waiting.length === 0) return
  const requests = nextWrite(host.waiting, host.heard)
  const waitMs = host.waiting[0]!.since + lingerMs(requests, host.waiting.length, host.heard) - world.now
  if (waitMs > 0) return world.at(host, waitMs, () => writeNext(world, host))
  Object.assign(host, {
    busy: true,
    waiting: host.waiting.filter(each => !requests.includes(each)),
  })
  const change = changeFor(requests)
  if (change?.type === 'batch') world.tally.batched += 1
  runProposer(world, host, change, true, outcomes => {
    const first = outcomes[0]!
    const isRetried = first.type === 'no-quorum' && requests.length > 1
    if (isRetried) host.waiting.push(...requests.map(each => ({ ...each, isSuspect: true })))
    host.busy = false
    writeNext(world, host)
    const writers = requests.filter(({ action }) => action !== null)
    const outcomeOf = (request: Queued): ProposerOutcome =>
      outcomes[writers.indexOf(request)] ??
      (first.type === 'refused' ? { type: 'committed', value: first.value } : first)
    if (!isRetried) for (const request of requests) request.done(outcomeOf(request))
  })
}

/**
 * Runs the real proposer on this host. Only a proposal from the host's queue (`inTurn`) may skip the prepare phase by
 * using the ballot that the voters promised during the previous write.
 */
function runProposer(
  world: World,
  host: Host,
  action: Change | null,
  inTurn: boolean,
  done: (outcomes: readonly ProposerOutcome[]) => void,
): void {
  const prepared = inTurn ? host.prepared : undefined
  if (prepared !== undefined) world.tally['ballot-prepared'] += 1
  if (inTurn) host.prepared = undefined
  const proposer = createProposer({
    self: host.node,
    first: believedBy(host),
    isUnverified: believedBy(host) !== host.first && world.broken !== 'hearsay-installed',
    mayWrite: voters => voters.includes(host.node),
    round: host.round,
    action,
    prepared,
    plan: id => judged(world, world.plan(id)),
    rules: host.member.view.rules,
    random: world.random,
  })
  const { life } = host
  let over = false
  let wake = 0
  const ask = (voter: Host, serial: number, request: VoterRequest): void => {
    const hear = (reply: VoterReply) => (): void => {
      // A voter may redirect the host to a ledger that an operator restarted after a loss of quorum. Ignore that reply
      // until the host has the operator's signed recovery statement.
      if (reply.type === 'moved' && !isOfEra(host, reply.first)) return
      input({ type: 'reply', from: voter.node, serial, reply })
    }
    if (voter === host)
      return world.at(host, 0, () => serve(world, host, voter, request, reply => world.at(host, 0, hear(reply))))
    world.onMessage?.(host, voter, { type: 'request', body: request })
    world.deliver(host, voter, () =>
      serve(world, host, voter, request, reply => {
        world.onMessage?.(voter, host, { type: 'reply', body: reply })
        world.deliver(voter, host, hear(reply))
      }),
    )
  }
  const fail = (reason: string): void => end([{ type: 'no-quorum', reason }])
  const end = (outcomes: readonly ProposerOutcome[]): void => {
    over = true
    const reached = proposer.reached()
    if (!reached.isUnverified && isOfEra(host, reached.first)) useVotersOf(host, reached.first)
    done(outcomes)
  }
  const era = eraOf(host.first.epoch)
  const input = (next: ProposerInput): void => {
    // Drop input from before a restart.
    if (over || host.life !== life) return
    // Give up if a ledger recovery has replaced the voters since this proposal began.
    if (eraOf(host.first.epoch) > era) return fail('recovered')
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
          // Even a refused proposal returns a committed ledger value.
          if (effect.outcome.type !== 'no-quorum') world.learn(effect.outcome.value)
          if (inTurn) host.prepared = effect.prepared
          end(effect.outcomes)
          break
        default:
          effect satisfies never
      }
    }
  }
  // With churn, the known voters may be gone permanently. Time out so that the next proposal can find the new voters.
  if (world.schedule.churn !== undefined) world.at(host, CHANGE_TIMEOUT_MS, () => over || fail('timed out'))
  input({ type: 'begin' })
}
