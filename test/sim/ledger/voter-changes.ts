import { CHANGE_TIMEOUT_MS } from '../../../daemon/ledger/voter-offers.ts'
import type { NodeId } from '../../../protocol/index.ts'
import {
  type Electorate,
  type LedgerValue,
  majorityOf,
  nextVoters,
  type ProposerOutcome,
  votersAfterLeave,
} from '../../../rollout/index.ts'
import { propose, serve } from './proposals.ts'
import type { Host, World } from './types.ts'
import { useVotersOf } from './world.ts'

// Changes the voters as daemon/ledger/{voters,voter-offers,voter-handoff}.ts do, with the real selection.

const REQUEST_TIMEOUT_MS = 2_000
const ACCEPTED_FOR_MS = REQUEST_TIMEOUT_MS + CHANGE_TIMEOUT_MS
const UPKEEP_INTERVAL_MS = 2_000

type Choose = (electorate: Electorate) => readonly NodeId[] | undefined

/** Sends one request to each node, and passes on those that agreed once all have answered or the time is up. */
function askAll(
  world: World,
  host: Host,
  nodes: readonly NodeId[],
  handle: (other: Host, reply: (agrees: boolean) => void) => void,
  done: (agreed: ReadonlySet<NodeId>) => void,
): void {
  const answers = new Map<NodeId, boolean>()
  let isOver = false
  const finish = (): void => {
    if (isOver) return
    isOver = true
    done(new Set(nodes.filter(node => answers.get(node))))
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

function takeOffer(world: World, { member, silent }: Host, epoch: number): boolean {
  if (silent || member.state !== 'member') return false
  member.accepted = { epoch: Math.max(epoch, awaitedEpoch(world, member)), until: world.now + ACCEPTED_FOR_MS }
  return true
}

/** The epoch whose closing may still make this member a voter; 0 if there is none. */
export const awaitedEpoch = (world: World, { accepted }: Host['member']): number =>
  accepted !== undefined && accepted.until > world.now ? accepted.epoch : 0

/** Chooses voters until all the reachable ones accept their seats, and proposes them. */
function changeVoters(
  world: World,
  host: Host,
  value: LedgerValue,
  choose: Choose,
  done: (outcome?: ProposerOutcome) => void,
): void {
  const electorate = host.member.view.electorate(value)
  const declined = new Set<NodeId>()
  const attempt = (): void => {
    const voters = choose({ ...electorate, isGone: node => declined.has(node) || electorate.isGone(node) })
    if (voters === undefined) return done()
    const asked = voters.filter(voter => electorate.candidates.some(({ node, here }) => here && node === voter))
    const offer = world.checks.leaves.offered(value.epoch, voters)
    askAll(
      world,
      host,
      asked,
      (other, reply) => reply(takeOffer(world, other, value.epoch)),
      agreed => {
        for (const node of asked) if (!agreed.has(node)) declined.add(node)
        offer.isWithdrawn = agreed.size < asked.length
        if (offer.isWithdrawn) attempt()
        else propose(world, host, { type: 'reconfigure', voters, of: value.epoch }, done, false)
      },
    )
  }
  attempt()
}

/** Gives a committed value to all its voters. */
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
    changeVoters(world, host, heard, nextVoters, outcome =>
      outcome?.type === 'committed' ? install(world, host, outcome.value, again) : again(),
    )
  })
}

/** One attempt of a leaving voter to have a set without itself committed. */
export function handOnVote(world: World, host: Host, value: LedgerValue, done: () => void): void {
  const choose: Choose = electorate => votersAfterLeave(electorate, host.node)
  changeVoters(world, host, value, choose, outcome => {
    if (outcome?.type === 'committed') world.tally['left-as-voter'] += 1
    done()
  })
}

/** A host learns of new voters by installing them, from a known voter or, without a live majority, from any member. */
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
