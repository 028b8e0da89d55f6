import { REQUEST_TIMEOUT_MS } from '../../../daemon/ledger/reconfiguration/voter-offers.ts'
import type { NodeId } from '../../../protocol/index.ts'
import {
  changeOfVoters,
  chooseWithoutSilent,
  type Electorate,
  type LedgerValue,
  majorityOf,
  mayCloseEpoch,
  nextVoters,
  type ProposerOutcome,
  seeEpoch,
  votersAfterLeave,
  withGone,
} from '../../../rollout/index.ts'
import { propose, serve } from './proposals.ts'
import type { Host, World } from './types.ts'
import { happens, pauseFor, useVotersOf } from './world.ts'

// Simulates voter changes with the real selection rules, as in
// daemon/ledger/reconfiguration.

/** How long a host remembers that it agreed to become a voter, under the injected bug `offers-expire`. */
const OFFER_EXPIRY_MS = 7_000
const UPKEEP_INTERVAL_MS = 2_000

type Choose = (electorate: Electorate, silent: readonly NodeId[]) => readonly NodeId[] | undefined

/**
 * Sends a request to each node, and waits for all replies or a timeout. Then calls `done` with the nodes that agreed
 * and the nodes that did not reply.
 */
function askAll(
  world: World,
  host: Host,
  nodes: readonly NodeId[],
  handle: (other: Host, reply: (agrees: boolean) => void) => void,
  done: (agreed: ReadonlySet<NodeId>, silent: readonly NodeId[]) => void,
): void {
  const answers = new Map<NodeId, boolean>()
  const { life } = host
  let isOver = false
  const finish = (): void => {
    if (isOver || host.life !== life) return
    isOver = true
    done(
      new Set(nodes.filter(node => answers.get(node))),
      nodes.filter(node => !answers.has(node)),
    )
  }
  for (const node of nodes) {
    const other = world.hosts.get(node)!
    const send = (from: Host, to: Host, run: () => void) =>
      from === to ? world.at(to, 0, run) : world.deliver(from, to, run)
    const record = (agrees: boolean) => (): void => {
      if (answers.set(node, agrees).size === nodes.length) finish()
    }
    send(host, other, () => handle(other, agrees => send(other, host, record(agrees))))
  }
  world.at(host, nodes.length === 0 ? 0 : REQUEST_TIMEOUT_MS, finish)
}

const seenAlive = (host: Host, nodes: readonly NodeId[]): NodeId[] =>
  nodes.filter(node => host.member.view.directory.find(node)?.status === 'alive')

function takeOffer(world: World, host: Host, epoch: number): boolean {
  const { member, silent } = host
  if (silent || member.state !== 'member') return false
  member.offeredIn = Math.max(epoch, member.offeredIn)
  if (world.broken === 'offers-expire')
    world.at(host, OFFER_EXPIRY_MS, () => {
      if (member.offeredIn === epoch) member.offeredIn = 0
    })
  return true
}

/**
 * Makes one attempt to withdraw a leaving member's agreement to become a voter. It asks a voter to end the current
 * epoch, after which a pending voter change can no longer commit.
 */
export function withdraw(world: World, host: Host, { epoch, voters }: LedgerValue, done: () => void): void {
  const close = (voter: Host, reply: (agrees: boolean) => void): void => {
    const { member, first, node, clock } = voter
    member.seen = seeEpoch(member.seen, first.epoch, clock())
    if (!first.voters.includes(node) || !mayCloseEpoch(member.seen, epoch, clock())) return reply(false)
    world.tally.withdrawn += 1
    propose(world, voter, { type: 'close-epoch', of: epoch }, outcome =>
      outcome.type === 'no-quorum' ? reply(false) : install(world, voter, outcome.value, () => reply(true)),
    )
  }
  askAll(world, host, world.random.shuffle(seenAlive(host, voters)).slice(0, 1), close, done)
}

/** Picks voter sets until every reachable candidate in a set agrees to vote, then proposes that set. */
function changeVoters(
  world: World,
  host: Host,
  value: LedgerValue,
  choose: Choose,
  done: (outcome?: ProposerOutcome) => void,
): void {
  const electorate = host.member.view.electorate(value)
  const refused: NodeId[] = []
  const silent: NodeId[] = []
  const attempt = (): void => {
    const voters = choose(withGone(electorate, refused), silent)
    if (voters === undefined) return done()
    const asked = voters.filter(voter => electorate.candidates.some(({ node, here }) => here && node === voter))
    const offer = world.checks.leaves.offered(value.epoch, voters)
    askAll(
      world,
      host,
      asked,
      (other, reply) => reply(takeOffer(world, other, value.epoch)),
      (agreed, unanswered) => {
        silent.push(...unanswered)
        refused.push(...asked.filter(node => !agreed.has(node) && !unanswered.includes(node)))
        offer.isWithdrawn = agreed.size < asked.length
        if (offer.isWithdrawn) return attempt()
        // Sometimes pause at the worst moment: members that agreed to vote may leave before the proposal is sent.
        if (happens(world, 'pause-after-offers', 12))
          pauseFor(world, host, 6_000 + world.random.int(14_000), 'pause-after-offers')
        world.at(host, 0, () => propose(world, host, changeOfVoters(value, voters), done, false))
      },
    )
  }
  attempt()
}

/** Installs the committed value `first` on every voter that is listed in `first` and that the host sees as alive. */
export function install(world: World, host: Host, first: LedgerValue, done: () => void): void {
  const request = { type: 'install', group: first.group, first } as const
  const give = (voter: Host, reply: (agrees: boolean) => void) => serve(world, host, voter, request, () => reply(true))
  askAll(world, host, seenAlive(host, first.voters), give, done)
}

/** Adds missing voters and replaces lost ones periodically. */
export function keepVoters(world: World, host: Host): void {
  const again = (): void => keepVoters(world, host)
  world.at(host, UPKEEP_INTERVAL_MS / 2 + world.random.int(UPKEEP_INTERVAL_MS), () => {
    const { heard, member } = host
    if (member.state !== 'member' || heard === undefined || !heard.voters.includes(host.node)) return again()
    member.seen = seeEpoch(member.seen, host.first.epoch, host.clock())
    const choose: Choose = (electorate, silent) => chooseWithoutSilent(nextVoters, electorate, silent)
    changeVoters(world, host, heard, choose, outcome =>
      outcome?.type === 'committed' ? install(world, host, outcome.value, again) : again(),
    )
  })
}

/** Makes one attempt to commit a voter set that excludes this leaving voter. */
export function handOnVote(world: World, host: Host, value: LedgerValue, done: () => void): void {
  const choose: Choose = (electorate, silent) => votersAfterLeave(withGone(electorate, silent), host.node)
  changeVoters(world, host, value, choose, outcome => {
    if (outcome?.type === 'committed') world.tally['left-as-voter'] += 1
    done()
  })
}

/**
 * Refreshes the host's voter set from the host's disk and then, if needed, from a known voter. If a majority of the
 * known voters is down, the host may ask any member.
 */
export function findVoters(world: World, host: Host): void {
  useVotersOf(host, host.disk?.first)
  const { voters } = host.first
  const hasMajority = seenAlive(host, voters).length >= majorityOf(voters.length)
  if (hasMajority && (host.heard?.epoch ?? 0) <= host.first.epoch) return
  const other = world.random.pick(
    world.all.filter(({ alive, node }) => alive && (!hasMajority || voters.includes(node))),
  )
  if (other === undefined) return
  world.deliver(host, other, () => {
    const { first } = other
    world.deliver(other, host, () => useVotersOf(host, first))
  })
}
