import { millis, type Plan, type Statement } from '../../../protocol/index.ts'
import { type AppState, hasFailed, isOver, PERMIT_READ_VALID_MS, rolloutsIn } from '../../../rollout/index.ts'
import { isInTrouble } from './checks/independence.ts'
import { hasApps, isActive, rolloutOf, storedTarget } from './checks/read.ts'
import { drainInput } from './drains.ts'
import { imagesOf, NODES, planOf, type Shape } from './fleet.ts'
import { repair } from './layers.ts'
import { at, say, signed } from './orders.ts'
import { type AppSpec, stagesFor } from './schedule.ts'
import type { World } from './types.ts'

// Simulates operators, who submit plans, give orders, write off absent hosts, and end stuck rollouts after the faults.

/**
 * How long a host must be absent before the operator declares it lost. Exceeds PERMIT_READ_VALID_MS, so that the host
 * can no longer use its permit without rereading the ledger.
 */
const AWAY = PERMIT_READ_VALID_MS + 1_000

export function spread(world: World, plan: Statement<Plan>): void {
  world.plans.set(plan.id, plan)
}

export const budgetFor = ({ watch, schedule }: World, { k }: AppSpec): number =>
  hasApps(watch.newest()) ? k : schedule.k

/** Drafts the next plan for a random app, and resubmits it until a new plan has started or `until` has passed. */
export function submit(world: World, version: 'second' | 'other', until: number): void {
  const { schedule, random, watch } = world
  const { generation } = watch.newest()
  const idle = schedule.apps.filter(({ name }) => !isActive(rolloutOf(watch.newest(), name)))
  const app = random.pick(idle) ?? schedule.apps[0]!
  const [first, second] = imagesOf(app.name)
  const running = storedTarget(watch.newest(), app.name)
  const hosts = schedule.hosts + (world.rogue === undefined ? 0 : 1)
  const shape: Shape = {
    hosts,
    layer: app.name,
    k: budgetFor(world, app),
    ...stagesFor(schedule, hosts, generation === 0 ? schedule.canary : 0),
    maxFailed: schedule.maxFailed,
    generation: generation + 1,
    image: version === 'other' && running === second ? first! : second!,
    previous: running,
    force: random.int(3) === 0,
    ...(schedule.jobs && random.int(4) > 0 ? { preDeploy: true } : {}),
    ...(generation > 0 || schedule.notAfter === undefined ? {} : { notAfter: schedule.notAfter }),
  }
  const plan = planOf(shape)
  const again = (): void => {
    if (watch.newest().generation > generation || world.now > until) return
    spread(world, plan)
    watch.meant(plan)
    at(world, { type: 'start', plan, now: millis(world.now) })
    world.agenda.add(world.now + 500 + random.int(1_000), again)
  }
  again()
}

/** Schedules operator orders at random times during the fault period. */
export function orders(world: World): void {
  const { random } = world
  const some = (oneIn: number, within: number, act: () => void): void => {
    if (random.int(oneIn) === 0) world.agenda.add(world.now + random.int(within), act)
  }
  const order = (type: Parameters<typeof say>[1]) => (): void => say(world, type)
  some(6, 6_000, order('undo'))
  some(8, 6_000, order('pause'))
  some(8, 9_000, order('resume'))
  some(8, 8_000, order('promote'))
  some(10, 9_000, order('abort'))
  if (world.schedule.churn === undefined) {
    some(3, 6_000, () => reconfigure(world))
    some(5, 11_000, () => reconfigure(world))
  }
  // Pause and resume, so that the compromised member has a signed order whose replay would have an effect.
  if (world.rogue !== undefined)
    some(2, 2_000, () => {
      say(world, 'pause')
      world.agenda.add(world.now + 100 + random.int(600), order('resume'))
    })
  if (world.schedule.drains) drains(world, random.pick([500, 2_000])!)
}

/** Repeatedly drains or undrains a random host until the faults stop. */
function drains(world: World, spreadMs: number): void {
  if (!world.faulty) return
  const { random, all } = world
  const host = all[random.int(all.length)]!
  world.at(host, 0, () => {
    if (host.member.state !== 'member') return
    const isDrained = host.drain.view().intent !== null
    drainInput(world, host, isDrained ? { type: 'undrain' } : { type: 'drain', reason: '', by: '' })
  })
  world.agenda.add(world.now + 200 + random.int(spreadMs), () => drains(world, spreadMs))
}

/** Proposes a random voter set, with at least three voters if the schedule can lose a host. */
function reconfigure(world: World): void {
  const { random, schedule } = world
  const staying = NODES.slice(0, schedule.hosts).filter(node => world.hosts.get(node)?.gone === false)
  const count = [schedule.losesOne ? 3 : 1, 3, 3, 5][random.int(4)]!
  const voters = random.shuffle(staying).slice(0, count)
  at(world, { type: 'reconfigure', voters: voters.length % 2 === 1 ? voters : voters.slice(1) })
}

/** Periodically writes off long-absent hosts if they hold a permit, or if they are lost and would block the plan. */
export function writeOffs(world: World): void {
  if (world.schedule.reclaimAfterMs !== undefined && hasApps(world.watch.newest())) return
  const { fenced, permits } = world.watch.newest()
  for (const host of world.all) {
    if (fenced.includes(host.node) || world.now - host.absentSince < AWAY) continue
    const holds = permits.some(({ node }) => node === host.node)
    // In runs where hosts join and leave, a lost host needs a write-off only if it still holds a permit.
    const isLost = host.gone && (holds || world.schedule.churn === undefined)
    if (isLost || (holds && host.pausedUntil > world.now))
      at(world, {
        type: 'write-off',
        node: host.node,
        ...signed(world, { verb: 'write-off', generation: 0, node: host.node }),
      })
  }
  world.agenda.add(world.now + 500 + world.random.int(1_500), () => writeOffs(world))
}

/**
 * Acts as the operator once fault injection has ended: undrains and repairs hosts, resumes paused rollouts, and ends
 * rollouts that cannot finish.
 */
export function tendToEnd(world: World): void {
  world.agenda.add(world.now + 2_000 + world.random.int(1_000), () => tendToEnd(world))
  for (const host of world.all)
    if (host.drainIntent !== null) world.at(host, 0, () => drainInput(world, host, { type: 'undrain' }))
  const value = world.watch.newest()
  if (world.neglected !== undefined && (!hasApps(value) || world.checks.unsettled() === undefined)) {
    if (hasApps(value) && isInTrouble(world, world.neglected)) world.tally['settled-beside-trouble'] += 1
    world.neglected = undefined
    world.calmSince = Math.max(world.calmSince, world.now)
  }
  for (const host of world.all)
    for (const layer of host.layers) if (layer.name !== world.neglected) repair(world, host, layer)
  for (const app of rolloutsIn(value, world.plan))
    if (!isOver(app.phase) && app.layer !== world.neglected) tendRollout(world, app)
}

function tendRollout(world: World, app: AppState): void {
  const plan = world.plan(app.plan)!.body
  const order = (type: 'resume' | 'undo' | 'abort'): void => say(world, type, app.layer)
  const dead = hasFailed(app, plan) || world.now > plan.notAfter
  if (dead && app.phase !== 'reversing' && app.resumeTo !== 'reversing')
    order(plan.previous === null ? 'abort' : 'undo')
  else if (app.phase === 'paused') order('resume')
  else if (world.checks.leaves.hasNobodyToTry(app, plan)) order('abort')
}
