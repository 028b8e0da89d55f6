import type { Placement, Plan } from '../../../protocol/index.ts'
import { type App, appState, assignReplicas, isPlaced, replicaHosts, rolloutBefore } from '../../../rollout/index.ts'
import { checkStart } from './checks/independence.ts'
import { losesData } from './data.ts'
import { imagesOf, planOf } from './fleet.ts'
import { placementView } from './member-view.ts'
import { budgetFor, spread } from './operator.ts'
import { at, say } from './orders.ts'
import { stagesFor } from './schedule.ts'
import type { Host, World } from './types.ts'
import { isUpgraded } from './world.ts'

// Simulates operators who deploy, place and scale apps in schedules with churn. Plans are drafted as in
// daemon/rollout/{operator,placement}/draft.ts.

const MAX_GENERATIONS = { first: 5, perOtherApp: 2 }

/** Drafts a plan for a random app, with the selected live hosts as its roster, and submits it without retrying. */
export function startPlan(world: World): void {
  const { random, schedule, watch } = world
  const value = watch.newest()
  const most = MAX_GENERATIONS.first + MAX_GENERATIONS.perOtherApp * (schedule.apps.length - 1)
  if (value.generation >= (schedule.data ? 2 * most : most)) return
  const spec = random.pick(
    schedule.apps.filter(({ name }) => !rolloutBefore(value, name, isUpgraded(world), world.plan)),
  )
  const live = world.all.filter(
    ({ node, alive, member }) => alive && member.state === 'member' && !value.fenced.includes(node),
  )
  if (spec === undefined || live.length === 0) return
  const { name: layer, isRelease } = spec
  const app = appState(value, layer, world.plan)
  const change = isRelease && isUpgraded(world) && random.int(3) > 0 ? place(world, random.pick(live)!, app) : undefined
  const after = change === undefined ? app : { placement: change.placement, assignment: change.assignment ?? null }
  const rack = !isRelease && random.int(4) === 0 ? random.pick(['a', 'b']) : undefined
  const hosts = live.filter(
    ({ node, member }) => member.rack === (rack ?? member.rack) && isPlaced(after, node, member.view.labels),
  )
  const roster = hosts.map(({ node }) => node)
  if (roster.length === 0) return
  const allowDataLoss = losesData(world, live[0]!, app, { after, hosts, changesPlacement: change !== undefined })
  if (allowDataLoss) world.tally['data-loss-refused'] += 1
  if (allowDataLoss && random.int(3) > 0) return
  const select: [string, string][] = rack === undefined ? [] : [['rack', rack]]
  const previous = app.target?.image ?? null
  const onlyScales = change !== undefined && previous !== null && random.int(2) === 0
  const plan = planOf({
    hosts: 0,
    roster,
    layer,
    k: budgetFor(world, spec),
    maxFailed: schedule.maxFailed,
    generation: value.generation + 1,
    ...stagesFor(schedule, roster.length, roster.length > 1 ? schedule.canary : 0),
    image: onlyScales ? previous : random.pick(imagesOf(layer))!,
    previous,
    force: random.int(4) === 0,
    ...(!isRelease && random.int(4) < schedule.churn!.oldPlansInFour ? {} : { select }),
    ...(schedule.jobs && !onlyScales && random.int(4) > 0 ? { preDeploy: true } : {}),
    ...(allowDataLoss && { allowDataLoss }),
    ...(isRelease ? { onFailure: 'stop', ...change } : {}),
  })
  spread(world, plan)
  watch.meant(plan)
  at(world, { type: 'start', plan, now: world.all[0]!.clock() }, outcome => {
    checkStart(world, plan.body, outcome)
    if (world.faulty && layer === world.neglected && random.int(3) === 0) say(world, 'pause', layer)
  })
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
