import type { Logger } from 'pino'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import { type Driver, type MeteredApp, markedRunOf } from '../drivers/index.ts'
import { AppAccount } from './app-account.ts'
import { ProcessList } from './process-list.ts'
import { RunMeter } from './run-meter.ts'

export interface SampledApp extends MeteredApp {
  readonly name: string
  readonly account: AppAccount
}

/** How long a sample waits for a container engine. A later answer serves the next sample. */
const LOCATE_WITHIN_MS = 1_500

/** Takes readings of the processor time and memory of all apps of this host. */
export class Sampler {
  private readonly processes = new ProcessList()
  private readonly tracked = new Map<string, { readonly account: AppAccount; meters: ReadonlyMap<string, RunMeter> }>()
  private readonly locating = new Set<RunMeter>()
  private running: Promise<SampledApp[]> | undefined

  constructor(
    private readonly drivers: ReadonlyMap<string, Pick<Driver, 'metered'>>,
    private readonly log: Logger,
  ) {}

  sample(): Promise<SampledApp[]> {
    this.running ??= this.read().finally(() => {
      this.running = undefined
    })
    return this.running
  }

  private async read(): Promise<SampledApp[]> {
    const apps = [...this.drivers].flatMap(([name, driver]) => this.track(name, driver.metered?.()) ?? [])
    if (apps.length === 0) return []
    const meters = apps.flatMap(({ name }) => this.metersOf(name))
    await this.locate(meters.filter(({ isLocated }) => !isLocated))
    await this.processes.refresh()
    for (const { name, account } of apps) {
      const readings = await Promise.all(this.metersOf(name).map(meter => meter.read(this.processes)))
      const sum = (key: 'cpuSeconds' | 'memoryBytes'): number => readings.reduce((all, each) => all + each[key], 0)
      account.add(performance.now(), sum('cpuSeconds'), sum('memoryBytes'))
    }
    await this.findStrays(meters)
    return apps
  }

  /** An app that leaves the host is forgotten. */
  private track(name: string, app: MeteredApp | undefined): SampledApp | undefined {
    if (app === undefined) return void this.tracked.delete(name)
    const { account = new AppAccount(), meters } = this.tracked.get(name) ?? {}
    const current = app.runs.map(run => [run.id, meters?.get(run.id) ?? new RunMeter(run)] as const)
    this.tracked.set(name, { account, meters: new Map(current) })
    return { ...app, name, account }
  }

  private metersOf(app: string): RunMeter[] {
    return [...(this.tracked.get(app)?.meters.values() ?? [])]
  }

  private async locate(meters: readonly RunMeter[]): Promise<void> {
    const locateOne = async (meter: RunMeter): Promise<void> => {
      this.locating.add(meter)
      await meter.locate().catch(err => this.log.debug({ err }, "cannot find a program's processes to measure them"))
      this.locating.delete(meter)
    }
    const started = meters.filter(meter => !this.locating.has(meter)).map(locateOne)
    if (started.length > 0) await unlessAborted(Promise.all(started), timeLimit(LOCATE_WITHIN_MS))
  }

  /** A process that has left its parent and its session still names its app. The app's driver checks that claim. */
  private async findStrays(meters: readonly RunMeter[]): Promise<void> {
    const strays = this.processes.takeOrphans().filter(({ pid }) => !meters.some(meter => meter.has(pid)))
    const claims = await Promise.all(strays.map(({ pid }) => markedRunOf(pid)))
    for (const app of new Set(claims.flatMap(claim => claim?.layer ?? [])))
      for (const meter of this.metersOf(app)) await meter.findStrays()
  }
}
