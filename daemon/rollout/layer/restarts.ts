import { uptime } from 'node:os'
import type { Logger } from 'pino'
import { type Digest, type LayerState, LIMITS } from '../../../protocol/index.ts'
import { span } from '../../../protocol/input/duration.ts'
import {
  appState,
  DEFAULT_START_MS,
  defaultRestartAfter,
  isOver,
  startTimeOf,
  Watchdog,
  type WatchedProgram,
} from '../../../rollout/index.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import { type Driver, processInfo } from '../../host/drivers/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { LayerEvidence } from './evidence.ts'

/** While a program fails, how often to look whether something that holds its restart back has ended. */
const LOOK_MS = 1_000
const WARN_FOR_MS = 3_600_000
const MS_PER_CLOCK_TICK = 10

export interface RestartsInit {
  readonly layer: string
  readonly ledger: Pick<Ledger, 'known' | 'plans'>
  group(): string
  state(): LayerState
  /** A drained program may fail its checks on purpose. */
  isHostDrained(): boolean
  /** A load that is cut off leaves partial data. */
  isLoadingDump(): boolean
  readonly collect: LayerEvidence['collect']
  readonly note: AuditWriter
  readonly log: Logger
}

/** Wraps a driver, so that its program is restarted when it has failed its checks for `run.restartAfter`. */
export function withRestarts(driver: Driver, init: RestartsInit): Driver {
  if (driver.pids === undefined) return driver
  const restarts = new Restarts(driver, init)
  return {
    ...driver,
    onHealth: listener =>
      driver.onHealth(() => {
        listener()
        restarts.look()
      }),
    warnings: async () => [...((await driver.warnings?.()) ?? []), ...restarts.warnings()],
    stop(options) {
      restarts.stop()
      return driver.stop(options)
    },
  }
}

class Restarts {
  readonly #watchdog = new Watchdog()
  readonly #stopping = new AbortController()
  #timer: NodeJS.Timeout | undefined
  #isRestarting = false
  #run: WatchedProgram['run']
  #recent: { readonly at: number; readonly slot: string | undefined; readonly reason: string }[] = []

  constructor(
    private readonly driver: Driver,
    private readonly init: RestartsInit,
  ) {}

  look(): void {
    clearTimeout(this.#timer)
    if (this.#isRestarting || this.#stopping.signal.aborted) return
    const [now, program] = [performance.now(), this.#program()]
    const dueAt = this.#watchdog.step(now, program) ?? Number.POSITIVE_INFINITY
    if (now >= dueAt) void this.#restart(program.run!.pid)
    else if (program.run !== undefined && program.health === 'failing')
      this.#timer = setTimeout(() => this.look(), Math.min(LOOK_MS, dueAt - now)).unref()
  }

  stop(): void {
    this.#stopping.abort()
    clearTimeout(this.#timer)
  }

  warnings(): string[] {
    const recent = this.#recentAt(performance.now())
    const last = recent.at(-1)
    if (last === undefined) return []
    const when = `${recent.length === 1 ? '' : `${recent.length} times in an hour, last `}${span(performance.now() - last.at)} ago`
    return [`the program was restarted ${when}, because it kept failing ${last.reason}; see "fleetctl evidence list"`]
  }

  #recentAt(now: number) {
    return this.#recent.filter(({ at, slot }) => now - at < WARN_FOR_MS && slot === this.driver.current().slot)
  }

  #program(): WatchedProgram {
    const { driver, init } = this
    const { state, pid } = driver.state()
    if (state !== 'running' || pid === undefined) this.#run = undefined
    else if (pid !== this.#run?.pid) this.#run = { pid, startedAt: performance.now() - ageOf(pid) }
    const { failover, startWithinMs, rollingOut } = deploymentOf(init, driver)
    const { digest, taints } = driver.current()
    const after = driver.settings().restartAfter ?? defaultRestartAfter(failover) ?? 'never'
    const isUpdating = ['draining', 'starting', 'verifying'].includes(init.state())
    const isLeftAlone =
      isUpdating || init.isHostDrained() || init.isLoadingDump() || taints.some(({ why }) => why === 'hotfix')
    // A restart must not hide a failure from a rollout. But a soak or a rollback may never end.
    const isOnTrial = init.state() === 'reverting' || rollingOut === digest
    const restartAfterMs = after === 'never' || isLeftAlone ? undefined : Math.max(after, isOnTrial ? startWithinMs : 0)
    return { run: this.#run, health: driver.health().health, restartAfterMs, startWithinMs }
  }

  async #restart(pid: number): Promise<void> {
    const { driver } = this
    const { layer, collect, note, log } = this.init
    const [{ reason }, { digest, slot }, { signal }] = [driver.health(), driver.current(), this.#stopping]
    this.#isRestarting = true
    this.#watchdog.restarting()
    try {
      await collect('failed', `restarting the program, because it keeps failing ${reason}`, signal)
      const isStillDue = !signal.aborted && this.#program().restartAfterMs !== undefined
      if (!isStillDue || !(await driver.restartIfFailing?.(pid))) return
      const [at, text] = [performance.now(), `restarted the program, because it kept failing ${reason}`]
      this.#recent = [...this.#recentAt(at), { at, slot, reason }]
      log.warn({ layer, event: 'restarted' }, `layer ${layer}: ${text}`)
      note({
        kind: 'restarted',
        subject: layer,
        text: text.slice(0, LIMITS.reason),
        detail: { layer, image: digest ?? '' },
      })
    } catch (error) {
      if (!signal.aborted) log.error({ err: error, layer }, 'cannot restart the failing program; will retry')
    } finally {
      this.#isRestarting = false
      this.look()
    }
  }
}

interface Deployment {
  readonly failover: number | null | undefined
  readonly startWithinMs: number
  readonly rollingOut?: Digest | undefined
}

function deploymentOf({ ledger, group, layer }: RestartsInit, driver: Driver): Deployment {
  const value = ledger.known(group())
  if (value !== undefined) {
    const app = appState(value, layer, ledger.plans.get)
    const rollingOut = isOver(app.phase) ? undefined : app.terms?.image
    return { failover: app.placement?.failover, startWithinMs: startTimeOf(app, ledger.plans.get), rollingOut }
  }
  // A daemon that has started without its peers has only its stored plans. They do not say if data has pinned the app.
  const plans = ledger.plans.of(group()).flatMap(({ body }) => (body.layer === layer ? body : []))
  const placement = driver.data?.report() ? undefined : plans.find(plan => plan.placement !== undefined)?.placement
  return { failover: placement?.failover, startWithinMs: plans[0]?.deadline ?? DEFAULT_START_MS }
}

/** A program that an earlier daemon started has had some of its time to start already. */
function ageOf(pid: number): number {
  const ticks = processInfo(pid)?.startTime
  return ticks === undefined ? 0 : Math.max(0, uptime() * 1_000 - Number(ticks) * MS_PER_CLOCK_TICK)
}
