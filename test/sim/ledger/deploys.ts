import type { Placement, Plan, Statement } from '../../../protocol/index.ts'
import { type App, appState, assignReplicas, isPlaced, replicaHosts, rolloutBefore } from '../../../rollout/index.ts'
import { checkStart } from './checks/independence.ts'
import { losesData } from './data.ts'
import { imagesOf, planOf, type Shape } from './fleet.ts'
import { placementView } from './member-view.ts'
import { budgetFor, spread } from './operator.ts'
import { at, say } from './orders.ts'
import { type AppSpec, hasCommands, stagesFor } from './schedule.ts'
import type { Host, World } from './types.ts'
import { isUpgraded } from './world.ts'

// Simulates operators who deploy, place and scale apps in schedules with churn. Plans are drafted as in
// daemon/rollout/{operator,placement}/draft.ts.

const MAX_GENERATIONS = { first: 5, perOtherApp: 2 }
const MAX_GENERATIONS_WITH_STACKS = 20

/** Drafts a plan for a random app, or the plans of a stack deploy, and submits that without retrying. */
export function startPlan(world: World): void {
  const { random, schedule, watch } = world
  const value = watch.newest()
  const most = MAX_GENERATIONS.first + MAX_GENERATIONS.perOtherApp * (schedule.apps.length - 1)
  if (value.generation >= (schedule.stacks ? MAX_GENERATIONS_WITH_STACKS : schedule.data ? 2 * most : most)) return
  const idle = schedule.apps.filter(({ name }) => !rolloutBefore(value, name, isUpgraded(world), world.plan))
  if (schedule.stacks && random.int(6) > 0) return startStack(world, idle)
  const spec = random.pick(idle)
  const shape = spec && draft(world, spec)
  if (shape === undefined) return
  const plan = signed(world, shape)
  at(world, { type: 'start', plan, now: world.all[0]!.clock() }, outcome => {
    checkStart(world, plan.body, outcome)
    if (world.faulty && shape.layer === world.neglected && random.int(3) === 0) say(world, 'pause', shape.layer)
  })
}

/** Deploys most of the apps together, each waiting for some of those before it. */
function startStack(world: World, apps: readonly AppSpec[]): void {
  const { random, watch } = world
  const { generation, denied, requires } = watch.newest()
  // Signing is slow, so mostly wait for the last deploy, as fleetctl does.
  if (requires !== undefined && random.int(8) > 0) return
  const shapes = random.shuffle(apps).flatMap(spec => (random.int(5) > 0 && draft(world, spec)) || [])
  // A deploy whose last step fails has the most to take back.
  const last = random.int(2) === 0 ? shapes.pop() : undefined
  if (last !== undefined) shapes.push({ ...last, image: imagesOf(last.layer!)[1]! })
  const first = generation + 1
  const plans = shapes.map((shape, position) => {
    const kinds = shapes.slice(0, position).map(() => random.pick(['healthy', 'healthy', 'started', 'none']))
    const until = (kind: string): number[] => [...kinds.keys()].filter(other => kinds[other] === kind)
    const after = { healthy: until('healthy'), started: until('started') }
    const stack = {
      name: 'shop',
      first,
      plans: shapes.length,
      after,
      ...(random.int(3) === 0 && { keep: true as const }),
    }
    return signed(world, { ...shape, generation: first + position, force: denied.includes(shape.image), stack })
  })
  if (plans.length === 0) return
  world.checks.stacks.submitted(plans)
  const submit = (): void => at(world, { type: 'start-stack', plans, now: world.all[0]!.clock() })
  submit()
  // fleetctl submits the plans again if it gets no answer, and so may any member.
  if (random.int(4) === 0) world.agenda.add(world.now + random.int(3_000), () => world.faulty && submit())
}

function signed(world: World, shape: Shape): Statement<Plan> {
  const plan = planOf(shape)
  spread(world, plan)
  world.watch.meant(plan)
  return plan
}

/** Drafts an app's next plan, with the selected live hosts as its roster. */
function draft(world: World, spec: AppSpec): Shape | undefined {
  const { random, schedule, watch } = world
  const value = watch.newest()
  const live = world.all.filter(
    ({ node, alive, member }) => alive && member.state === 'member' && !value.fenced.includes(node),
  )
  if (live.length === 0) return undefined
  const { name: layer, isRelease } = spec
  const app = appState(value, layer, world.plan)
  const change = isRelease && isUpgraded(world) && random.int(3) > 0 ? place(world, random.pick(live)!, app) : undefined
  const after = change === undefined ? app : { placement: change.placement, assignment: change.assignment ?? null }
  const rack = !isRelease && random.int(4) === 0 ? random.pick(['a', 'b']) : undefined
  const hosts = live.filter(
    ({ node, member }) => member.rack === (rack ?? member.rack) && isPlaced(after, node, member.view.labels),
  )
  const roster = hosts.map(({ node }) => node)
  if (roster.length === 0) return undefined
  const allowDataLoss = losesData(world, live[0]!, app, { after, hosts, changesPlacement: change !== undefined })
  if (allowDataLoss) world.tally['data-loss-refused'] += 1
  if (allowDataLoss && random.int(3) > 0) return undefined
  const select: [string, string][] = rack === undefined ? [] : [['rack', rack]]
  const previous = app.target?.image ?? null
  const onlyScales = change !== undefined && previous !== null && random.int(schedule.stacks ? 6 : 2) === 0
  const images = schedule.stacks && random.int(3) > 0 ? imagesOf(layer).toSpliced(1, 1) : imagesOf(layer)
  const hasPreDeploy = (): boolean => (schedule.stacks ? random.int(3) === 0 : random.int(4) > 0)
  return {
    hosts: 0,
    roster,
    layer,
    k: budgetFor(world, spec),
    maxFailed: schedule.maxFailed,
    generation: value.generation + 1,
    ...stagesFor(schedule, roster.length, roster.length > 1 ? schedule.canary : 0),
    image: onlyScales ? previous : random.pick(images)!,
    previous,
    force: random.int(4) === 0,
    ...(!isRelease && random.int(4) < schedule.churn!.oldPlansInFour ? {} : { select }),
    ...(hasCommands(schedule) && !onlyScales && hasPreDeploy() ? { preDeploy: true } : {}),
    ...(allowDataLoss && { allowDataLoss }),
    ...(isRelease ? { onFailure: 'stop', ...change } : {}),
  }
}

function place(world: World, host: Host, app: App): Pick<App, 'placement'> & Pick<Plan, 'assignment'> {
  const { random } = world
  if (random.int(8) === 0) return { placement: null }
  const replicas = random.int(4) || null
  const failover = random.int(4) < (world.schedule.data ? 3 : 1) ? null : 1_000
  const tags: Placement['tags'] = replicas === null || random.int(3) === 0 ? [['disk', host.member.disk]] : []
  const placement = { replicas, tags, hosts: [], failover }
  if (replicas === null) return { placement }
  const view = placementView(world, host, world.watch.newest())
  const hosts = replicaHosts(view, app, placement).filter(({ node }) => !view.value.fenced.includes(node))
  const running = hosts.filter(({ replica, state }) => replica !== 'none' && state !== 'lost').map(({ node }) => node)
  const { assignment } = assignReplicas({ replicas, pinned: failover === null }, app.assignment ?? running, hosts)
  return { placement, assignment }
}
