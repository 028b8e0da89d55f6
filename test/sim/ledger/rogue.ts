import { apply, isRefusal, isTrustedValue, type VoterRequest } from '../../../rollout/index.ts'
import { forge, rogueAction } from './forgeries.ts'
import { hear } from './hosts.ts'
import { proposeFor, serve } from './proposals.ts'
import type { World } from './types.ts'
import { believedBy } from './world.ts'

// Simulates a compromised non-voter that sends arbitrary ledger messages. For its lies about who the voters are, see
// claims.ts.

const MEAN_PAUSE_MS = 200
const group = 'web'

export function attack(world: World): void {
  const { random } = world
  random.pick([prepare, accept, change, change, install, announcement, proposal, proposal, proposal, proposal])!(world)
  world.agenda.add(world.now + random.int(2 * MEAN_PAUSE_MS), () => attack(world))
}

function send(world: World, request: VoterRequest, nodes = world.watch.newest().voters): void {
  const rogue = world.rogue!
  for (const host of nodes.flatMap(node => world.hosts.get(node) ?? []))
    world.deliver(rogue, host, () => serve(world, rogue, host, request, () => undefined))
}

/**
 * Returns a ballot whose round is at least the highest that a voter has promised. The ballot carries the node ID of
 * the attacker or of another host.
 */
function ballotOf({ random, all, rogue }: World) {
  const round = Math.max(...all.map(({ memory }) => memory?.promised.round ?? 0))
  const jump = random.pick([0, 1, 1, 5, 2 ** 40])!
  return { round: round + jump, node: random.pick([rogue!, ...all])!.node }
}

function prepare(world: World): void {
  world.tally['rogue-prepare'] += 1
  send(world, { type: 'prepare', group, epoch: world.watch.newest().epoch, ballot: ballotOf(world) })
}

function accept(world: World): void {
  world.tally['rogue-accept'] += 1
  const value = forge(world)
  send(world, { type: 'accept', group, epoch: value.epoch, ballot: ballotOf(world), value, change: null, plan: null })
}

/**
 * Sends a Paxos `accept` that passes the voters' validation. Its value is the result of applying a legal action to a
 * real or forged ledger value.
 */
function change(world: World): void {
  const from = world.random.int(3) === 0 ? forge(world) : world.watch.newest()
  const action = rogueAction(world)
  const plan = world.plan(from.plan) ?? null
  const result = apply(from, action, world.plan)
  if (isRefusal(result)) return
  world.tally['rogue-change'] += 1
  const value = world.steering.forged(result)
  send(world, {
    type: 'accept',
    group,
    epoch: from.epoch,
    ballot: ballotOf(world),
    value,
    change: { from, action },
    plan,
  })
}

function install(world: World): void {
  world.tally['rogue-install'] += 1
  const first = forge(world)
  send(world, { type: 'install', group, first }, [world.random.pick(world.all)!.node])
}

function proposal(world: World): void {
  const action = rogueAction(world)
  const voter = world.hosts.get(world.random.pick(world.watch.newest().voters)!)
  if (voter === undefined) return
  world.deliver(world.rogue!, voter, () => proposeFor(world, world.rogue!, voter, action, () => undefined))
}

function announcement(world: World): void {
  world.tally['false-announcement'] += 1
  const { node } = world.rogue!
  const value = forge(world)
  const isOldRelease = (other: string): boolean => other === node && world.schedule.rogue!.posesAsOld
  for (const host of world.all)
    world.deliver(world.rogue!, host, () => {
      const { voters, epoch } = believedBy(host)
      const isTrusted = isTrustedValue({ from: node, value }, { voters, epoch, cached: host.heard, isOldRelease })
      if (isTrusted || world.broken === 'announcements-trusted') hear(world, host, value)
    })
}
