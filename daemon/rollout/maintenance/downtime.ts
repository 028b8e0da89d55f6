import type { Logger } from 'pino'
import { backoffMs, type LayerStatus, toFleetError } from '../../../protocol/index.ts'
import { pause, timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { Driver, HookAnswer } from '../../host/drivers/index.ts'
import { type BootingDriver, withBootHealth } from './boot-health.ts'
import type { BootRecord } from './boot-record.ts'

const BUSY_RETRY_MS = 2_000
const UNDRAIN_RETRY_MS = { first: 500, last: 15_000 }
/**
 * After a boot, how long to wait for health checks to pass before running the undrain hook anyway. The checks may
 * depend on that hook.
 */
const STARTUP_WAIT_MS = 10_000
const STARTUP_POLL_MS = 100
/** The time limits for the steps of a shutdown, which must proceed even if hooks or programs hang. */
const DRAIN_TIMEOUT_MS = 120_000
const HALT_TIMEOUT_MS = 180_000

export interface DowntimeInit {
  readonly record: BootRecord
  readonly layers: readonly { readonly name: string; status(): LayerStatus }[]
  /** Whether an operator has drained the host. If so, the undrain hooks run only when the operator's drain ends. */
  readonly isDrainedByOperator: () => boolean
  /** Resolves when no client is directed to the host's services any more. */
  readonly quiesce: (signal: AbortSignal) => Promise<void>
  /** Called when the result of `isQuiet` has changed. */
  readonly onChange: () => void
  readonly log: Logger
}

/**
 * Takes the host out of service for a reboot or a halt, and returns it to service afterwards. Unlike an operator's
 * drain, this needs no permit, because the host goes down whatever the ledger says.
 */
export class Downtime {
  private readonly drivers = new Map<string, BootingDriver>()
  private readonly waits = new Map<string, string>()
  private quiet: boolean
  /** True if the programs were started after the last drain, so undraining does not need to restart them. */
  private isRestarted: boolean
  /** Set once the shutdown is irreversible. From then on, `resume` does nothing. */
  private isCommitted = false
  private draining: Promise<readonly string[]> | undefined
  private resuming: Promise<void> | undefined
  /** Cancels the drain or undrain in progress. */
  private current = new AbortController()

  constructor(private readonly init: DowntimeInit) {
    this.quiet = init.record.wasDrained
    this.isRestarted = init.record.hasBooted
  }

  /**
   * Registers a layer's driver. The layer must use the returned wrapper, which adds a health grace period after boot.
   */
  add(name: string, driver: Driver): Driver {
    const booting = withBootHealth(driver, this.isRestarted)
    this.drivers.set(name, booting)
    return booting
  }

  /** At startup, returns a drained host to service, unless `isRebootDue` is set and the host has not rebooted yet. */
  start(isRebootDue: boolean): void {
    if (this.init.record.hasBooted || !isRebootDue) void this.resume()
  }

  /**
   * Withdraws the services, waits for their clients to leave, and runs the drain hooks, retrying any hook that answers
   * `busy`. Resolves with the hooks' failure reasons. Repeated calls share one drain until `resume` is called.
   */
  drain(): Promise<readonly string[]> {
    this.draining ??= this.supersede(this.resuming, signal => this.leaveService(signal))
    this.resuming = undefined
    return this.draining
  }

  /** Drains the host irreversibly, then stops its programs. Resolves with the error messages from both steps. */
  async shutDown(onStep: (step: string) => void): Promise<readonly string[]> {
    this.isCommitted = true
    onStep('withdrawing services and running drain hooks')
    const undrained = (await unlessAborted(this.drain(), timeLimit(DRAIN_TIMEOUT_MS))) ?? [
      `the drain did not end within ${DRAIN_TIMEOUT_MS / 1000} s: ${this.waitingFor()}`,
    ]
    onStep('stopping programs')
    const unstopped = (await unlessAborted(this.halt(), timeLimit(HALT_TIMEOUT_MS))) ?? [
      `the programs did not stop within ${HALT_TIMEOUT_MS / 1000} s`,
    ]
    return [...undrained, ...unstopped]
  }

  /** Undoes `drain`, retrying until it has succeeded. */
  resume(): Promise<void> {
    if (this.isCommitted) return Promise.resolve()
    this.resuming ??= this.supersede(this.draining, signal => this.returnToService(signal))
    this.draining = undefined
    return this.resuming
  }

  /** Stops the programs until fleetd next starts. Resolves with an error message for each that failed to stop. */
  private async halt(): Promise<readonly string[]> {
    this.stop()
    const failures = await this.forEachLayer((_, driver) =>
      driver.halt().then(
        () => undefined,
        error => toFleetError(error).message,
      ),
    )
    await this.init.record.save('halted')
    return failures
  }

  /** Whether the host's services are withdrawn from discovery. */
  isQuiet(): boolean {
    return this.quiet
  }

  /** Describes what the drain or undrain in progress is waiting for. */
  waitingFor(): string {
    return (
      [...this.waits].map(([name, reason]) => `layer ${name}: ${reason}`).join('; ') ||
      (this.draining === undefined ? 'the host is returning to service' : 'waiting for clients to move to other hosts')
    )
  }

  stop(): void {
    this.current.abort()
  }

  /**
   * Cancels the opposite operation (drain or undrain) and waits for it to end before running `work`, so that their
   * hooks never overlap.
   */
  private async supersede<T>(other: Promise<unknown> | undefined, work: (signal: AbortSignal) => Promise<T>) {
    this.current.abort()
    this.current = new AbortController()
    const { signal } = this.current
    await other
    this.waits.clear()
    return work(signal)
  }

  /** Runs a step on all layers concurrently, and collects the failure reasons. */
  private async forEachLayer(step: (name: string, driver: BootingDriver) => Promise<string | undefined>) {
    const reasons = [...this.drivers].map(async ([name, driver]) => {
      const reason = await step(name, driver)
      this.waits.delete(name)
      return reason === undefined ? [] : [`layer ${name}: ${reason}`]
    })
    return (await Promise.all(reasons)).flat()
  }

  private setQuiet(quiet: boolean): void {
    this.quiet = quiet
    this.init.onChange()
  }

  private async leaveService(signal: AbortSignal): Promise<readonly string[]> {
    this.init.log.info({ event: 'shutdown-drain' }, 'draining the host before it shuts down')
    this.isRestarted = false
    this.setQuiet(true)
    await Promise.all([this.init.record.save('drained'), this.init.quiesce(signal).catch(() => undefined)])
    return this.forEachLayer(async (name, driver) => {
      // Ignore a hook failure if the program is down: there are no clients to drain, and the hook may need the program.
      const isDown = driver.health().health === 'failing'
      const { answer, reason } = await this.runDrainHook(name, driver, signal)
      return answer === 'ok' || (isDown && !signal.aborted) ? undefined : reason
    })
  }

  private async runDrainHook(name: string, driver: Driver, signal: AbortSignal): Promise<HookAnswer> {
    this.waits.set(name, 'the drain hook is running')
    while (!signal.aborted) {
      const result = await driver.drainHost(signal)
      if (result.answer !== 'busy') return result
      this.waits.set(name, result.reason)
      await pause(BUSY_RETRY_MS, signal)
    }
    return { answer: 'failed', reason: 'the drain was cancelled' }
  }

  private async returnToService(signal: AbortSignal): Promise<void> {
    if (!this.quiet) return
    await this.forEachLayer(async (name, driver) => void (await this.undrain(name, driver, signal)))
    if (signal.aborted) return
    await this.init.record.save('serving')
    if (signal.aborted) return
    this.setQuiet(false)
    this.init.log.info({ event: 'shutdown-undrain' }, 'undrained this host, which had been drained for a shutdown')
  }

  private async undrain(name: string, driver: BootingDriver, signal: AbortSignal): Promise<void> {
    this.waits.set(name, 'the layer is returning to service')
    if (this.isRestarted) await untilStarted(driver, signal)
    for (let attempt = 0; !signal.aborted; attempt++) {
      try {
        if (!this.isDrainedOtherwise(name)) await driver.undrainHost({ isRestarted: this.isRestarted }, signal)
        return driver.setUndrainFailure(undefined)
      } catch (error) {
        if (signal.aborted) return
        const reason = `cannot return to service after the shutdown: ${toFleetError(error).message}`
        this.waits.set(name, reason)
        driver.setUndrainFailure(reason)
        await pause(backoffMs(UNDRAIN_RETRY_MS, attempt), signal)
      }
    }
  }

  private isDrainedOtherwise(name: string): boolean {
    const layer = this.init.layers.find(each => each.name === name)
    return this.init.isDrainedByOperator() || layer?.status().state === 'draining'
  }
}

async function untilStarted(driver: Driver, signal: AbortSignal): Promise<void> {
  if (driver.current().digest === undefined) return
  const until = performance.now() + STARTUP_WAIT_MS
  while (driver.health().health !== 'passing' && performance.now() < until && !signal.aborted)
    await pause(STARTUP_POLL_MS, signal)
}
