import { PRE_DEPLOY, type RunResult } from '../../../protocol/index.ts'
import {
  apply,
  appState,
  createJobScheduler,
  isPlaced,
  isRefusal,
  type JobEffect,
  type JobHost,
  type JobInput,
  type LocalRun,
  newRunId,
} from '../../../rollout/index.ts'
import { appOf } from './checks/read.ts'
import { propose } from './proposals.ts'
import { hasCommands } from './schedule.ts'
import type { Host, Layer, Task, World } from './types.ts'

// Runs a layer's real job scheduler as daemon/rollout/jobs does. Commands survive a daemon crash, but not host loss.

const TIMEOUT_MS = 4_000
const JOBS = { tick: { schedule: '* * * * * *', timezone: 'UTC', timeout: TIMEOUT_MS } }
/** The delay between successive hosts' attempts to claim a job run. Shorter than in the daemon, to provoke races. */
const TURN_MS = 30
const CHECK_MS = 1_000
/** An operator asks a host for a manual run at one in this many of its observations. */
const REQUEST_ODDS = 40

export function bootJobs(world: World, host: Host, layer: Layer): void {
  if (!hasCommands(world.schedule)) return
  // Sometimes drop the records of job runs, as if the disk had been restored from a snapshot.
  if (world.faulty && layer.tasks.length > 0 && world.random.int(4) === 0) {
    world.tally['job-record-lost'] += 1
    for (const task of layer.tasks.splice(0)) task.endsAt = Math.min(task.endsAt, world.now)
  }
  const runs = layer.tasks.map(({ run }) => run)
  layer.scheduler = createJobScheduler({ node: host.node, layer: layer.name, runs, random: world.random })
  for (const task of [...layer.tasks]) {
    world.tally['job-adopted'] += 1
    awaitEnd(world, host, layer, task)
    if (world.broken === 'job-restarted') start(world, host, layer, task.run)
  }
}

/** Passes the host's current ledger view and layer state to the job scheduler. */
export function observeJobs(world: World, host: Host, layer: Layer): void {
  if (!hasCommands(world.schedule) || host.heard === undefined) return
  const app = appState(host.heard, layer.name, world.plan)
  const { awaitsPreDeploy: generation, wanted, token } = layer.machine.view()
  const isWanted = world.faulty && isPlaced(app, host.node, host.member.view.labels)
  const state: JobHost = {
    image: layer.current,
    isInService: isWanted && token === null && !host.drained,
    jobs: world.faulty && world.schedule.jobs ? JOBS : {},
    preDeploy:
      generation === undefined ? undefined : { generation, image: wanted!, timeout: TIMEOUT_MS, ...layer.position },
    delayOf: () => TURN_MS * world.all.indexOf(host),
  }
  input(world, host, layer, { type: 'situation', app, host: state })
  if (!world.faulty || !world.schedule.jobs || world.random.int(REQUEST_ODDS) > 0) return
  const id = newRunId(world.random)
  world.checks.jobs.requested(id)
  world.tally['job-requested'] += 1
  input(world, host, layer, { type: 'request', job: 'tick', id })
}

function input(world: World, host: Host, layer: Layer, next: JobInput): void {
  for (const effect of layer.scheduler!.step(host.clock(), next)) perform(world, host, layer, effect)
}

function perform(world: World, host: Host, layer: Layer, effect: JobEffect): void {
  if (effect.type === 'start') return start(world, host, layer, effect.run)
  if (effect.type === 'forget') {
    layer.tasks = layer.tasks.filter(({ run }) => run.id !== effect.run.id)
    return
  }
  if (effect.type === 'wakeAt') {
    const mine = ++layer.jobWakes
    return world.at(host, Math.max(0, effect.at - host.clock()), () => {
      if (mine === layer.jobWakes) input(world, host, layer, { type: 'wake' })
    })
  }
  if (effect.type !== 'propose') return
  const { action } = effect
  const own = world.broken === 'claim-by-gossip' && action.type === 'claim' && apply(host.heard!, action, world.plan)
  if (own && !isRefusal(own))
    return world.at(host, 1, () =>
      input(world, host, layer, { type: 'answered', action, app: appState(own, layer.name) }),
    )
  // Sometimes crash at the worst moment: the ledger may give this host the job run, but the host has no record of it on
  // disk.
  if (world.faulty && action.type === 'claim' && world.random.int(30) === 0)
    world.at(host, world.random.int(60), host.kill)
  const sent =
    world.broken === 'manual-as-scheduled' && action.type === 'claim' ? { ...action, manual: undefined } : action
  propose(world, host, sent, outcome => {
    const app = outcome.type === 'no-quorum' ? null : appState(outcome.value, layer.name)
    input(world, host, layer, { type: 'answered', action, app })
  })
}

function start(world: World, host: Host, layer: Layer, run: LocalRun): void {
  const { random } = world
  const result: RunResult = { outcome: 'exited', code: world.faulty && random.int(6) === 0 ? 1 : 0 }
  const task = { run, result, endsAt: world.now + random.int(random.int(4) === 0 ? TIMEOUT_MS : 300) }
  world.tally[run.job !== PRE_DEPLOY ? 'job-started' : result.code === 0 ? 'pre-deploy-passed' : 'pre-deploy-failed'] +=
    1
  world.checks.jobs.started(host, layer, task)
  world.checks.stacks.started(layer, task)
  layer.tasks.push(task)
  awaitEnd(world, host, layer, task)
}

const awaitEnd = (world: World, host: Host, layer: Layer, { run, result, endsAt }: Task): void =>
  world.at(host, Math.max(0, endsAt - world.now), () =>
    input(world, host, layer, { type: 'ended', id: run.id, result }),
  )

/** Keeps the time spent waiting for a pre-deploy command from counting towards the rollout's time limit. */
export function allowForPreDeploys(world: World): void {
  const isWaiting = world.schedule.apps.some(({ name }) =>
    appOf(world.watch.newest(), name)?.jobs?.some(job => job.name === PRE_DEPLOY && job.runs.at(-1)?.end === null),
  )
  if (isWaiting) world.calmSince = Math.max(world.calmSince, world.now)
  world.agenda.add(world.now + CHECK_MS, () => allowForPreDeploys(world))
}
