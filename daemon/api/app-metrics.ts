// The metrics that name an app: what it uses on this host, and what the ledger of this host's group says about it.
import { Counter, Gauge, type Registry } from 'prom-client'
import { type AppUsage, type DiskUsage, hasSucceeded, isUndeployment, type UsageReport } from '../../protocol/index.ts'
import { type App, type AppState, appState, appsOf, type JobRun, jobOf, jobProblems } from '../../rollout/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import { nextTurn } from '../base/turns.ts'
import { readableSettingsOf } from '../rollout/apps/index.ts'
import type { ServerDeps } from './deps.ts'

const MANIFEST_TIMEOUT_MS = 1_000

type Labels = Readonly<Record<string, string>>
/** A metric's name, its help text, and its value for one row. A row without a value has no sample. */
type Column<Row> = readonly [name: string, help: string, value: (row: Row) => number | null | undefined]

/** Metrics with the same labels, whose values come from the same rows. */
interface Family<Row> {
  readonly labelNames: readonly string[]
  rows(): Promise<readonly (readonly [Labels, Row])[]>
  readonly columns: readonly Column<Row>[]
}

/** Lets the metrics of one scrape, which are collected at the same time, share a result. */
function shared<T>(read: () => Promise<T>): () => Promise<T> {
  let pending: Promise<T> | undefined
  return () =>
    (pending ??= nextTurn()
      .then(read)
      .finally(() => {
        pending = undefined
      }))
}

function register<Row>(registry: Registry, { labelNames, rows, columns }: Family<Row>): void {
  const read = shared(rows)
  for (const [name, help, measure] of columns) {
    async function collect(this: Counter | Gauge): Promise<void> {
      const found = await read()
      this.reset()
      for (const [labels, row] of found) {
        const value = measure(row)
        if (value != null) this.inc(labels, value)
      }
    }
    ;new (name.endsWith('_total') ? Counter : Gauge)({ name, help, labelNames, registers: [registry], collect })
  }
}

const seconds = (ms: number | undefined): number | undefined => ms && ms / 1000

const USAGE: readonly Column<AppUsage>[] = [
  ['fleet_app_cpu_seconds_total', 'CPU time of the app on this host, in seconds.', app => app.cpuSeconds],
  ['fleet_app_memory_bytes', 'Memory that the app uses on this host.', app => app.memoryBytes],
  ['fleet_app_memory_limit_bytes', "The app's memory limit, if it has one.", app => app.memoryLimitBytes],
  ['fleet_app_restarts_total', 'Restarts of the app on this host after a failure.', app => app.restarts],
  ['fleet_app_data_bytes', "Disk space of the app's data and volumes on this host.", app => app.data?.bytes],
]

const DISKS: readonly Column<DiskUsage>[] = [
  ['fleet_host_disk_size_bytes', 'Size of each disk with data of the daemon or an app.', disk => disk.totalBytes],
  ['fleet_host_disk_free_bytes', 'Free space on each of those disks.', disk => disk.freeBytes],
]

interface JobState {
  readonly hasProblem: boolean
  readonly ends: readonly NonNullable<JobRun['end']>[]
}

const JOBS: readonly Column<JobState>[] = [
  [
    'fleet_job_failed',
    "1 if the job's last run failed, was lost or was missed, else 0.",
    job => Number(job.hasProblem),
  ],
  ['fleet_job_last_run_timestamp_seconds', "When the job's last run ended.", ({ ends }) => seconds(ends.at(-1)?.at)],
  [
    'fleet_job_last_success_timestamp_seconds',
    'When the job last succeeded; 0 if none of its recorded runs did.',
    ({ ends }) => seconds(ends.findLast(hasSucceeded)?.at) ?? 0,
  ],
]

function registerHost(registry: Registry, { node, cluster, host, rollouts }: ServerDeps): void {
  const usage = shared((): Promise<UsageReport> => host.usage.current())
  const of = (app: string): Labels => ({ group: node.labels().group, app })
  const labelNames = ['group', 'app']
  register(registry, {
    labelNames,
    rows: async () => (await usage()).apps.map(app => [of(app.app), app] as const),
    columns: USAGE,
  })
  register(registry, {
    labelNames,
    async rows() {
      const layers = cluster.members()?.find(cluster.network.self)?.layers ?? []
      return layers.filter(({ digest }) => digest !== null).map(layer => [of(layer.layer), layer] as const)
    },
    columns: [
      [
        'fleet_app_healthy',
        '1 while the app passes its checks on this host, has completed or is stopped, else 0.',
        ({ health }) => Number(health === 'passing'),
      ],
    ],
  })
  register(registry, {
    labelNames: ['path'],
    rows: async () => (await usage()).disks.map(disk => [{ path: disk.path }, disk] as const),
    columns: DISKS,
  })
  register(registry, {
    labelNames: [...labelNames, 'domain'],
    rows: async () =>
      rollouts.ingress.expiries().map(({ app, name, at }) => [{ ...of(app), domain: name }, at] as const),
    columns: [
      ['fleet_certificate_expiry_timestamp_seconds', "When this host's certificate for the domain ends.", seconds],
    ],
  })
}

const phaseOf = (app: App): App['phase'] => app.history.at(-1)?.end?.phase ?? app.phase
const isUndeployed = (app: App): boolean =>
  phaseOf(app) === 'done' && isUndeployment(app.history.at(-1)?.version ?? null)

function registerGroup(registry: Registry, { node, cluster, rollouts }: ServerDeps): void {
  const apps = (): (readonly [Labels, AppState])[] => {
    const { group } = node.labels()
    const value = rollouts.groups.known(group)
    if (value === undefined) return []
    const present = appsOf(value).filter(app => !isUndeployed(app))
    return present.map(({ layer }) => [{ group, app: layer }, appState(value, layer)])
  }
  register(registry, {
    labelNames: ['group', 'app', 'phase'],
    rows: async () => apps().map(([labels, app]) => [{ ...labels, phase: phaseOf(app) }, 1] as const),
    columns: [
      [
        'fleet_app_rollout',
        "Always 1. The phase is that of the app's newest rollout, such as done or rolled-back.",
        Number,
      ],
    ],
  })

  async function jobsOf([labels, app]: readonly [Labels, AppState]): Promise<(readonly [Labels, JobState])[]> {
    const manifest = app.target && (await rollouts.appPeers.manifest(app.target.image, timeLimit(MANIFEST_TIMEOUT_MS)))
    const jobs = (manifest?.release && readableSettingsOf(manifest.release)?.jobs) ?? {}
    const problems = jobProblems(app, jobs, { now: cluster.fleetTime(), find: id => cluster.members()?.find(id) })
    return Object.keys(jobs).map(name => {
      const ends = jobOf(app, name)?.runs.flatMap(({ end }) => end ?? []) ?? []
      return [
        { ...labels, job_name: name },
        { ends, hasProblem: problems.some(({ job }) => job === name) },
      ]
    })
  }
  register(registry, {
    // Prometheus sets the label `job` itself.
    labelNames: ['group', 'app', 'job_name'],
    rows: async () => (await Promise.all(apps().map(jobsOf))).flat(),
    columns: JOBS,
  })
}

export function registerAppMetrics(registry: Registry, deps: ServerDeps): void {
  registerHost(registry, deps)
  registerGroup(registry, deps)
  register(registry, {
    labelNames: ['kind', 'severity', 'group', 'app'],
    // Alerts with the same labels add up.
    rows: async () =>
      deps.alerts.list().map(({ kind, severity, group, app = '' }) => [{ kind, severity, group, app }, 1] as const),
    columns: [['fleet_alerts', 'Open alerts of the fleet, as in its notifications.', Number]],
  })
}
