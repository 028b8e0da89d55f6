import { join } from 'node:path'
import { type Digest, FleetError, type LayerData } from '../../../../protocol/index.ts'
import { PLAIN_FILES, readRecord } from '../../../base/state/index.ts'
import type { DataSteps } from '../driver.ts'
import { type DataHold, dataHoldSchema } from './control.ts'
import { DataGuard, type DataGuardInit } from './data-guard.ts'
import type { DataOwners } from './data-owners.ts'
import { eraseData } from './disk.ts'
import { Fence, type FenceTargets } from './fence.ts'
import { AppPause, type Pausable } from './pause.ts'

const HOLD_FILE = 'data-hold.json'

export interface ProgramDataInit extends DataGuardInit {
  readonly layer: string
  /** Undefined for a layer in the host's configuration, whose data belongs to no group. */
  readonly owners: DataOwners | undefined
  /** Called when the layer's report has changed. */
  onChange(): void
  pausables(): Promise<readonly Pausable[]>
  fenceTargets(): Promise<FenceTargets>
}

/**
 * Lets a layer's program start only on its own data: not on another group's, not on none if it had some, and not while
 * that is being replaced.
 */
export class ProgramData implements DataSteps {
  readonly pause: AppPause
  readonly fence: Fence
  held: DataHold | undefined
  private readonly guard: DataGuard
  private readonly holdFile: string

  constructor(private readonly init: ProgramDataInit) {
    this.guard = new DataGuard(init)
    this.pause = new AppPause(init.directory, init.pausables)
    this.fence = new Fence(init.directory, init.data, init.fenceTargets)
    this.holdFile = join(init.directory, HOLD_FILE)
  }

  async load(): Promise<void> {
    this.held = await readRecord(this.init.files ?? PLAIN_FILES, this.holdFile, dataHoldSchema)
    await this.guard.load()
  }

  async hold(hold: DataHold): Promise<void> {
    if (JSON.stringify(hold) !== JSON.stringify(this.held))
      await (this.init.files ?? PLAIN_FILES).write(this.holdFile, JSON.stringify(hold))
    this.held = hold
  }

  async release(): Promise<void> {
    await (this.init.files ?? PLAIN_FILES).remove(this.holdFile)
    this.held = undefined
  }

  report(): LayerData | undefined {
    return this.guard.report()
  }

  async loss(): Promise<string | undefined> {
    const missing = await this.guard.missing()
    const override = `fleetctl restart ${this.init.layer} --allow-data-loss`
    return (
      missing && `held back because ${missing}; mount or restore the data, or run "${override}" to start without it`
    )
  }

  /** Call before a one-off command starts, or the program of `release`. Throws `refused` if it must not. */
  async prepare(release?: Digest): Promise<void> {
    await this.pause.ended
    if (release !== undefined && this.held?.until === release) await this.release()
    if (this.held !== undefined) throw new FleetError('refused', `held back because ${this.held.reason}`)
    const loss = await this.loss()
    if (loss !== undefined) throw new FleetError('refused', loss)
    await this.init.owners?.claim(this.init.layer)
    if (!this.fence.allowsRun)
      throw new FleetError(
        'refused',
        'held back because it is exclusive, and the voters have not given this host its lease',
      )
  }

  /** Call when the program starts or is adopted. `volumes` are the host paths that it may write to. */
  async watch(volumes: readonly string[]): Promise<void> {
    await this.guard.watch(volumes)
    await this.poll()
  }

  async poll(): Promise<void> {
    if (this.held !== undefined || !(await this.guard.poll())) return
    this.init.onChange()
    // FLEET_DATA did not exist yet when a new app's owner was recorded.
    await this.init.owners?.claim(this.init.layer)
  }

  /** Stops guarding the data, which stays on disk. When the app leaves this host, the ledger still remembers it. */
  async forget(): Promise<void> {
    if (await this.guard.forget()) this.init.onChange()
  }

  async purge(): Promise<void> {
    const { owners, layer, data } = this.init
    await (owners?.purge(layer) ?? eraseData(data))
  }
}
