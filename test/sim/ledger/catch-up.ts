import type { NodeId } from '../../../protocol/index.ts'
import {
  catchUp,
  compareBallots,
  installedIn,
  isNewer,
  type LedgerValue,
  type VoterReply,
  type VoterRequest,
  type VoterState,
} from '../../../rollout/index.ts'
import type { Host, World } from './types.ts'
import { answer } from './voters.ts'
import { seesAlive, useVotersOf } from './world.ts'

// Lets a restarted voter catch up with the other voters before it votes, as daemon/ledger/voter/own-voter.ts does. Used only
// in schedules in which voters lose their files.

/** The catch-up timeouts are shorter than the daemon's, because these schedules last only 7 s. */
const PEEK_TIMEOUT_MS = 250
const PATIENCE_MS = 400
const RETRY_MS = 100

export function answerOnceCaughtUp(
  world: World,
  voter: Host,
  request: VoterRequest,
  reply: (reply: VoterReply) => void,
): void {
  if (world.rogue === undefined) return answer(world, voter, request, reply)
  const { recall, memory } = voter
  const epoch = request.type === 'install' ? request.first.epoch : request.epoch
  if (epoch <= recall.lostUpTo) return
  const needsNone = request.type === 'install' || (request.type === 'read' && request.peek === true)
  if (needsNone || recall.caughtUp === epoch || memory?.first.epoch !== epoch || world.broken === 'no-catch-up')
    return answer(world, voter, request, reply)
  catchUpOnce(world, voter, memory, false, () => answerOnceCaughtUp(world, voter, request, reply))
}

/** Updates a voter from a committed value: restores lost state from other voters, or moves to a newer epoch. */
export function reconcile(world: World, host: Host, committed: LedgerValue): void {
  const { lostUpTo } = host.recall
  if (committed.successors !== null || (lostUpTo === 0 && host.memory === null)) return
  if (committed.voters.includes(host.node) && committed.epoch <= lostUpTo)
    catchUpOnce(world, host, installedIn(committed, null), true, () => undefined)
  else if (committed.epoch >= lostUpTo) moveTo(world, host, committed)
}

function moveTo(world: World, host: Host, first: LedgerValue): void {
  if (first.voters.includes(host.node) && first.epoch <= host.recall.lostUpTo) return
  if (first.epoch > (host.memory?.first.epoch ?? 0)) store(world, host, installedIn(first, null))
}

function store(world: World, host: Host, state: VoterState): void {
  if (host.silent || state === host.memory) return
  host.memory = state
  world.steering.stored(state)
  host.diskFreeAt = Math.max(host.diskFreeAt, world.now) + world.random.int(12)
  world.at(host, host.diskFreeAt - world.now, () => {
    host.disk = state
    host.recall.lostUpTo = 0
  })
}

/** Catches a voter up with the other voters once per epoch, then calls `then` unless the voter must abstain. */
function catchUpOnce(world: World, host: Host, state: VoterState, hasForgotten: boolean, then: () => void): void {
  const { recall } = host
  const { epoch } = state.first
  if (recall.caughtUp === epoch) return then()
  if (recall.waiting.has(epoch)) return void recall.waiting.get(epoch)!.push(then)
  recall.waiting.set(epoch, [then])
  const began = world.now
  const end = (goesOn: boolean): void => {
    const waiting = recall.waiting.get(epoch)!
    recall.waiting.delete(epoch)
    if (goesOn && !host.silent) for (const resume of waiting) resume()
  }
  const decide = (answers: Answers): void => {
    const moved = [...answers.values()].find(reply => reply.type === 'moved')
    if (moved !== undefined) {
      useVotersOf(host, moved.first)
      moveTo(world, host, moved.first)
      return end(true)
    }
    const seen = witness(world, host)
    const hasWaited = world.now - began > PATIENCE_MS && isWithinLimits(host, state, answers, seen)
    const witnessed = world.broken === 'witness-ignored' ? undefined : seen
    const result = catchUp({ self: host.node, state, hasForgotten, answers, witnessed, hasWaited })
    if (result.type === 'wait') return world.at(host, RETRY_MS, () => peek(world, host, state.first, decide))
    if (result.type === 'abstain') world.tally[hasForgotten ? 'abstained' : 'abstained-by-witness'] += 1
    else begin(world, host, result.state, answers)
    end(result.type === 'vote')
  }
  peek(world, host, state.first, decide)
}

function begin(world: World, host: Host, state: VoterState, answers: Answers): void {
  const { recall } = host
  const { epoch, voters } = state.first
  if (2 * answers.size <= voters.length) world.tally['disk-trusted'] += 1
  if (recall.lostUpTo > 0 || recall.forgotten?.first.epoch === epoch) world.tally['state-regained'] += 1
  if (epoch >= (host.memory?.first.epoch ?? 0)) store(world, host, state)
  recall.caughtUp = epoch
  world.at(host, Math.max(0, host.diskFreeAt - world.now), () => {
    if (!host.silent && epoch >= (recall.forgotten?.first.epoch ?? 0)) recall.forgotten = undefined
  })
}

type Answers = ReadonlyMap<NodeId, VoterReply>

function peek(world: World, host: Host, { group, epoch, voters }: LedgerValue, done: (answers: Answers) => void): void {
  const answers = new Map<NodeId, VoterReply>()
  const others = voters.filter(node => node !== host.node && seesAlive(world, host, node))
  const { life } = host
  let isOver = false
  const finish = (): void => {
    if (isOver || host.life !== life) return
    isOver = true
    done(answers)
  }
  for (const other of others.flatMap(node => world.hosts.get(node) ?? []))
    world.deliver(host, other, () =>
      answerOnceCaughtUp(world, other, { type: 'read', group, epoch, peek: true }, reply =>
        world.deliver(other, host, () => {
          if (answers.set(other.node, reply).size === others.length) finish()
        }),
      ),
    )
  world.at(host, others.length === 0 ? 0 : PEEK_TIMEOUT_MS, finish)
}

/** The newest value that a host or its neighbours have cached. */
function witness(world: World, host: Host): LedgerValue {
  return world.all
    .filter(other => seesAlive(world, host, other.node) && other.pausedUntil <= world.now)
    .reduce((newest, { heard }) => (heard !== undefined && isNewer(heard, newest) ? heard : newest), host.first)
}

/**
 * Whether a voter restored from a snapshot can detect that it lost state. It can if a responding voter's state is at
 * least as recent as the lost vote, or if a neighbour has a newer value than all responders. Other cases are outside
 * the scope of docs/internals/threat-model.md, so there the simulated voter keeps waiting instead of timing out.
 */
function isWithinLimits({ recall }: Host, state: VoterState, answers: Answers, witnessed: LedgerValue): boolean {
  const { forgotten } = recall
  if (forgotten === undefined || forgotten.first.epoch < state.first.epoch) return true
  const states = [...answers.values()].filter(reply => reply.type === 'state')
  if ([state, ...states].every(({ value }) => isNewer(witnessed, value))) return true
  const hasLastVote = ({ ballot, promised = ballot }: (typeof states)[number]): boolean =>
    compareBallots(ballot, forgotten.accepted) >= 0 && compareBallots(promised, forgotten.promised) >= 0
  return forgotten.first.epoch === state.first.epoch && states.some(hasLastVote)
}
