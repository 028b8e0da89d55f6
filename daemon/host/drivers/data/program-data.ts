import { FleetError, type LayerData } from '../../../../protocol/index.ts'
import type { DataSteps } from '../driver.ts'
import { DataGuard, type DataGuardInit } from './data-guard.ts'
import type { DataOwners } from './data-owners.ts'
import { eraseData } from './disk.ts'

export interface ProgramDataInit extends DataGuardInit {
  readonly layer: string
  /** Undefined for a layer in the host's configuration, whose data belongs to no group. */
  readonly owners: DataOwners | undefined
  /** Called when the layer's report has changed. */
  onChange(): void
}

/** Lets a layer's program start only on its own data: not on another group's, and not on none if it had some. */
export class ProgramData implements DataSteps {
  private readonly guard: DataGuard

  constructor(private readonly init: ProgramDataInit) {
    this.guard = new DataGuard(init)
  }

  load(): Promise<void> {
    return this.guard.load()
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

  /** Call before the program or a one-off command starts. Throws `refused` if it must not. */
  async prepare(): Promise<void> {
    const loss = await this.loss()
    if (loss !== undefined) throw new FleetError('refused', loss)
    await this.init.owners?.claim(this.init.layer)
  }

  /** Call when the program starts or is adopted. `volumes` are the host paths that it may write to. */
  async watch(volumes: readonly string[]): Promise<void> {
    await this.guard.watch(volumes)
    await this.poll()
  }

  async poll(): Promise<void> {
    if (!(await this.guard.poll())) return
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
