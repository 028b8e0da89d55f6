import { capabilitiesOfVoters, FleetError, isReachable, type RunSettings } from '../../../protocol/index.ts'
import { type AppState, appState, failingLayers, isPlaced, type JobHost } from '../../../rollout/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { preDeployCommandOf, type Tasks } from '../../host/drivers/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { ObservedLedger } from '../layer/init.ts'
import type { Layer } from '../layer/layer.ts'
import type { LayerSet } from '../layer/layer-set.ts'
import { type AppJobs, type AppJobsInit, createAppJobs } from './app-jobs.ts'
import type { ManualRun } from './manual-run.ts'

/** How long layer changes are batched before the job schedulers are updated, because changes come in bursts. */
const COALESCE_MS = 20
/**
 * The stagger between hosts: each waits this much longer than the previous host before it asks the ledger for the right
 * to start a scheduled run.
 */
const TURN_MS = 2_000
const MAX_DELAY_MS = 60_000
/**
 * How long a leaving host waits for its tasks to stop. The limit leaves time to hand over the host's voter role. A task
 * that takes longer is left for its runner to stop.
 */
const STOP_TIMEOUT_MS = 30_000
const REPORT_TIMEOUT_MS = 5_000

/** The pre-deploy commands and scheduled jobs of all apps on this host. */
export interface Jobs {
  /** Call when a layer changes, or when the host goes into or out of service. */
  changed(): void
  /** Starts one of an app's jobs now. */
  request(app: string, job: string): Promise<ManualRun>
  /**
   * Stops the runs in progress and reports them to the ledger, so their jobs do not wait for this host once it is gone.
   */
  endAll(): Promise<void>
  /** Stops scheduling. Runs in progress continue, and the next daemon process takes them over. */
  stop(): Promise<void>
}

export interface JobsInit {
  readonly layers: Pick<LayerSet, 'all' | 'drivers' | 'subscribe'>
  readonly ledger: Pick<Ledger, 'propose'>
  readonly isOutOfService: () => boolean
  readonly beforePreDeploy: AppJobsInit['beforePreDeploy']
}

export function createJobs(node: NodeContext, { layers, ledger, isOutOfService, beforePreDeploy }: JobsInit): Jobs {
  const { network, directory, audit, random } = node
  const apps = new Map<string, AppJobs>()
  let observed: ObservedLedger | undefined
  let timer: NodeJS.Timeout | undefined
  let isEnding = false
  let isStopped = false

  /**
   * Computes how long this host waits before it asks the ledger for the right to run each job. Hosts take turns in an
   * order that differs by job, which spreads the load.
   */
  function delaysOf({ group, layer }: AppState, jobs: readonly string[]): JobHost['delayOf'] {
    const serving = (jobs.length === 0 ? [] : directory.inGroup(group))
      .filter(each => isReachable(each) && each.drained === null)
      .filter(each => each.layers.some(status => status.layer === layer) && !failingLayers(each).includes(layer))
      .map(({ id }) => id)
    const at = serving.includes(network.self) ? serving.filter(id => id < network.self).length : -1
    return job =>
      Math.min(MAX_DELAY_MS, TURN_MS * (at < 0 ? serving.length : (at + jobs.indexOf(job)) % serving.length))
  }

  function hostOf(
    layer: Layer,
    tasks: Tasks,
    app: AppState,
    labels: ObservedLedger['host'],
    isAvailable: boolean,
  ): JobHost {
    const { digest: image } = layer.status()
    const installed = image === null ? undefined : tasks.settingsOf(image)
    const current = installed?.stopped === undefined ? installed : undefined
    const timeoutOf = ({ stopTimeout }: RunSettings, { timeout }: { timeout: number }): number => timeout + stopTimeout
    const jobs = Object.entries(current?.jobs ?? {}).map(
      ([name, job]) => [name, { ...job, timeout: timeoutOf(current!, job) }] as const,
    )
    const staged = isAvailable ? layer.awaitsPreDeploy() : undefined
    const next = staged && tasks.settingsOf(staged.image)
    const preDeploy = next && preDeployCommandOf(next)
    return {
      image,
      isInService: isAvailable && !layer.holdsPermit() && labels !== undefined && isPlaced(app, network.self, labels),
      jobs: Object.fromEntries(jobs),
      preDeploy: staged && preDeploy && { ...staged, timeout: timeoutOf(next, preDeploy) },
      delayOf: delaysOf(app, Object.keys(current?.jobs ?? {}).sort()),
    }
  }

  function open(layer: string, tasks: Tasks): AppJobs {
    const jobs = createAppJobs({
      node: network.self,
      layer,
      tasks,
      beforePreDeploy,
      note: audit.note,
      random,
      log: node.log.child({ layer }),
      clock: node.fleetClock,
      propose: (action, signal) => ledger.propose(node.labels().group, action, signal),
    })
    apps.set(layer, jobs)
    return jobs
  }

  function update(): void {
    clearTimeout(timer)
    timer = undefined
    if (observed === undefined || isStopped) return
    // Compute this once outside the loop, because `isOutOfService` reads the status of every layer.
    const isAvailable = !isEnding && !isOutOfService()
    for (const layer of layers.all) {
      const tasks = layers.drivers.get(layer.name)?.tasks
      if (tasks === undefined) continue
      const app = appState(observed.value, layer.name, observed.plans)
      const jobs = apps.get(layer.name) ?? open(layer.name, tasks)
      jobs.observe(app, hostOf(layer, tasks, app, observed.host, isAvailable))
    }
  }

  const changed = (): void => {
    timer ??= setTimeout(update, COALESCE_MS).unref()
  }
  layers.subscribe(({ all }) => {
    // Use only the group's ledger, because a local ledger cannot stop another host from running the same job.
    observed = all.find(({ host }) => host !== undefined)
    changed()
  })
  return {
    changed,
    async request(app, job) {
      update()
      const jobs = apps.get(app)
      if (jobs === undefined || observed === undefined)
        throw new FleetError('no-quorum', `the host has not read its group's ledger yet; see "fleetctl doctor"`)
      // An older voter would take the run for a scheduled one.
      const old = capabilitiesOfVoters(observed.value.voters, directory).lacking('runsJobsOnRequest')
      if (old.length === 0) return jobs.request(job)
      const names = old.map(id => directory.find(id)?.name ?? id).join(', ')
      throw new FleetError('refused', `the fleetd of voter ${names} is too old to run a job on request; upgrade it`)
    },
    async endAll() {
      isEnding = true
      update()
      const stopped = Promise.all([...layers.drivers.values()].map(({ tasks }) => tasks?.stopAll()))
      await unlessAborted(stopped, timeLimit(STOP_TIMEOUT_MS))
      const limit = timeLimit(REPORT_TIMEOUT_MS)
      await Promise.all([...apps.values()].map(jobs => jobs.untilIdle(limit)))
    },
    async stop() {
      isStopped = true
      await Promise.all([...apps.values()].map(jobs => jobs.stop()))
    },
  }
}
