import { majorityOf, nextLeaveStep } from '../../../rollout/index.ts'
import { startPlan } from './deploys.ts'
import { NODES } from './fleet.ts'
import { boot, look } from './hosts.ts'
import { input, reportHealth } from './layers.ts'
import { say } from './orders.ts'
import { propose } from './proposals.ts'
import type { Host, World } from './types.ts'
import { handOnVote, install, withdraw } from './voter-changes.ts'
import { addHost } from './world.ts'

// Simulates churn: hosts join, leave, terminate, power off and fail health checks while operators keep deploying.

const LEAVE_TIMEOUT_MS = 30_000
const LEAVE_RETRY_MS = 200

export function startChurn(world: World, until: number): void {
  const { random, agenda, schedule } = world
  const repeat = (meanMs: number, act: () => void): void => {
    const next = world.now + random.int(2 * meanMs)
    if (next >= until) return
    agenda.add(next, () => {
      act()
      repeat(meanMs, act)
    })
  }
  startPlan(world)
  // An undo fails a whole stack deploy, so it is rarer there.
  repeat(700, () => (random.int(schedule.stacks ? 30 : 10) === 0 ? say(world, 'undo') : startPlan(world)))
  if (schedule.apps.some(({ isRelease }) => isRelease)) repeat(6_000, () => retag(world, random.pick(world.all)!))
  if (schedule.data) repeat(2_000, () => retag(world, random.pick(world.all)!))
  if (schedule.data) repeat(4_000, () => changeGroup(world, random.pick(members(world))!))
  repeat(schedule.churn!.everyMs, () => {
    const host = random.pick(members(world).filter(({ alive, pausedUntil }) => alive && pausedUntil <= world.now))
    const change = random.pick([join, join, leave, leave, terminate, switchOff, failChecks, failChecks])!
    if (host !== undefined) change(world, host)
  })
}

const members = ({ all }: World): Host[] => all.filter(({ gone, member }) => !gone && member.state === 'member')

function retag(world: World, host: Host): void {
  const { member } = host
  world.tally.retagged += 1
  member.disk = member.disk === 'ssd' ? 'hdd' : 'ssd'
  world.at(host, 0, () => host.heard && look(world, host, host.heard))
}

function join(world: World, through: Host): void {
  const node = NODES[world.all.length]
  if (node === undefined) return
  const version = world.random.int(2) === 0 ? 0 : 1 + world.random.int(4)
  world.tally[version === 0 ? 'joined-empty' : 'joined-old'] += 1
  const host = addHost(world, node, version)
  host.first = through.first
  boot(world, host)
}

function stop(world: World, host: Host): void {
  host.alive = false
  host.life += 1
  host.absentSince = world.now
  host.member.since = world.now
  host.member.off = true
}

function restartLater(world: World, host: Host, delayMs: number): void {
  const { generation } = world.watch.newest()
  world.agenda.add(world.now + delayMs, () => {
    if (world.watch.newest().generation >= generation + 2) world.tally['missed-generations'] += 1
    Object.assign(host.member, { off: false, group: 'web' })
    boot(world, host)
  })
  world.calmSince = Math.max(world.calmSince, world.now + delayMs)
}

function switchOff(world: World, host: Host): void {
  world.tally['switched-off'] += 1
  stop(world, host)
  restartLater(world, host, 1_000 + world.random.int(11_000))
}

/** Moves an idle host to another group and back, which stops its apps. Sometimes it loses its data meanwhile. */
function changeGroup(world: World, host: Host): void {
  const isIdle = host.layers.every(({ machine, intent }) => intent === null && machine.view().needsNoPermit)
  if (!host.alive || host.pausedUntil > world.now || !isIdle || host.drain.view().intent !== null) return
  const losesDisk = world.random.int(3) === 0
  world.tally[losesDisk ? 'data-disk-lost' : 'changed-group'] += 1
  for (const layer of host.layers) {
    Object.assign(layer, { current: null, faulty: false, failingSince: Number.POSITIVE_INFINITY })
    if (losesDisk) layer.dataSince = undefined
  }
  stop(world, host)
  host.member.group = 'other'
  restartLater(world, host, 500 + world.random.int(4_000))
}

/**
 * Terminates a host, unless a current or proposed voter set would lose quorum, which would require a ledger recovery.
 */
function terminate(world: World, host: Host): void {
  const survives = (voters: readonly Host['node'][]): boolean =>
    members(world).filter(({ node }) => node !== host.node && voters.includes(node)).length >= majorityOf(voters.length)
  if (!world.checks.leaves.possibleVoters().every(survives)) return
  world.tally.terminated += 1
  if (world.watch.newest().voters.includes(host.node)) world.tally['terminated-voter'] += 1
  stop(world, host)
  host.gone = true
  world.agenda.add(world.now + world.schedule.churn!.listedMs, () => {
    world.tally.unlisted += 1
  })
}

function failChecks(world: World, host: Host): void {
  const layer = world.random.pick(host.layers)!
  if (layer.current === null) return
  const setFaulty = (faulty: boolean): void => {
    layer.faulty = faulty
    world.at(host, 0, () => reportHealth(world, host, layer))
  }
  world.tally['checks-failed'] += 1
  setFaulty(true)
  world.agenda.add(world.now + 500 + world.random.int(8_000), () => setFaulty(false))
}

/** Simulates a graceful leave: the host releases its permits, hands off its vote, and confirms both by quorum read. */
function leave(world: World, host: Host): void {
  const { broken, tally } = world
  if (members(world).length < 2 || host.drain.view().intent !== null || host.drain.view().asking) return
  host.member.state = 'leaving'
  if (host.layers.some(({ machine }) => machine.view().token !== null)) tally['left-with-permit'] += 1
  for (const layer of host.layers) {
    layer.disrupted = false
    if (broken !== 'permit-kept') input(world, host, layer, { type: 'leaving' })
  }
  const retry = (): void => world.at(host, LEAVE_RETRY_MS, attempt)
  const attempt = (): void => {
    if (broken === 'permit-kept' || host.layers.every(({ machine }) => machine.view().needsNoPermit)) read()
    else retry()
  }
  const read = (): void =>
    propose(world, host, null, outcome => {
      if (outcome.type === 'no-quorum') return retry()
      const { value } = outcome
      look(world, host, value)
      if (broken !== 'permit-kept' && value.permits.some(({ node }) => node === host.node)) return retry()
      if (broken === 'vote-kept') return finishLeave(world, host, value.version)
      const step = nextLeaveStep(value, host.node, host.member.offeredIn)
      if (step === 'hand-off') return handOnVote(world, host, value, retry)
      if (step === 'withdraw') return withdraw(world, host, value, retry)
      install(world, host, value, () => finishLeave(world, host, value.version))
    })
  attempt()
  world.at(host, LEAVE_TIMEOUT_MS, () => {
    tally['leave-failed'] += 1
    stop(world, host)
    restartLater(world, host, 1_000)
  })
}

function finishLeave(world: World, host: Host, version: number): void {
  world.tally.left += 1
  stop(world, host)
  host.member.state = 'left'
  host.gone = world.random.int(3) > 0
  world.checks.leaves.left(host, version)
  if (!host.gone) restartLater(world, host, 1_000 + world.random.int(11_000))
}
