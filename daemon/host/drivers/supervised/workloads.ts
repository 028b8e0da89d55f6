import { join } from 'node:path'
import { type Digest, FleetError } from '../../../../protocol/index.ts'
import { timeLimit } from '../../../base/time-limit.ts'
import type { DriverInit, RunnerContext } from '../base-driver.ts'
import type { FlipOptions } from '../driver.ts'
import type { Colour } from '../process/colours.ts'
import type { ProgramHost, ProgramInstance } from '../runtime.ts'
import { createRuntimes, type RuntimePlacement, type Runtimes } from '../runtimes.ts'
import { createPinnedSettings, PINNED_SETTINGS, type Pin, type PinnedSettings } from '../slots/pinned-settings.ts'
import { isSameWorkload, releaseWorkload, type Workload, withImmediate } from '../workload.ts'

const SECRETS_TIMEOUT_MS = 10_000

/** Knows how each image of a layer is run: with the settings that it was started with, or those that it would get now. */
export class Workloads {
  readonly pins: PinnedSettings
  readonly runtimes: Runtimes

  constructor(
    private readonly configured: Workload | undefined,
    private readonly init: DriverInit & { readonly host: ProgramHost },
    private readonly context: Pick<RunnerContext, 'slots' | 'variables'>,
  ) {
    this.pins = createPinnedSettings(join(init.directory, PINNED_SETTINGS), init.files)
    this.runtimes = createRuntimes(init)
  }

  /**
   * Saves the run settings of the current and previous slots if none are saved yet. Settings can be missing if an older
   * fleetd filled the slot, or if the layer was added to or removed from fleetd.yaml.
   */
  async pinMissing(): Promise<void> {
    const { digest, previous } = this.context.slots.current()
    for (const image of [digest, previous]) {
      if (image === undefined || this.pins.get(image) !== undefined) continue
      try {
        await this.pins.set(image, { workload: await this.isolated(image), proven: false })
      } catch (error) {
        this.init.log.error({ err: error, image }, 'failed to save the run settings of an installed image')
      }
    }
  }

  /** Returns the workload that an image would run with if it were started now. */
  desired(image: Digest): Workload {
    const manifest = this.init.host.manifestOf(image)
    const release = manifest?.release
    if (this.configured !== undefined && release?.undeploy === undefined) return this.configured
    const workload = manifest && release ? releaseWorkload(manifest.kind, release) : this.pinned(image)
    if (workload !== undefined) return workload
    throw new FleetError(
      'refused',
      `cannot run image ${image.slice(0, 12)}: it has no run settings, and layer ${this.init.layer} is not in this host's configuration; use "fleetctl deploy"`,
    )
  }

  /** Like `desired`, but with the app's own user if the release may not have the one that it asks for. */
  async isolated(image: Digest): Promise<Workload> {
    const { layer, host } = this.init
    const [workload, current] = [this.desired(image), this.current()]
    // A restart never takes away the user that a release already runs as.
    const isRestart = current !== undefined && this.context.slots.current().digest === image
    if (isRestart && current.hasOwnUser === undefined) return workload
    // The rules know a program by its user, so a shared one would open its stack to other programs.
    if (workload.runtime === 'process' && workload.run.network === 'private' && workload.run.user === undefined)
      return { ...workload, hasOwnUser: true }
    const needsOwnUser = await host.isolation?.needsOwnUser({ layer, image, workload }, current)
    return needsOwnUser ? { ...workload, hasOwnUser: true } : workload
  }

  pinned(image: Digest): Workload | undefined {
    const workload = this.pins.get(image)?.workload
    // Ignore settings left by a layer that was removed from the configuration, in case an app now has the same name.
    if (this.configured === undefined) return workload?.fromRelease === true ? workload : undefined
    return workload && withImmediate(workload, this.configured)
  }

  current(): Workload | undefined {
    const { digest } = this.context.slots.current()
    return digest && this.pinned(digest)
  }

  /** Returns the settings that a switch to the image gives it. */
  async pinFor(image: Digest, { keepSettings = false, within }: FlipOptions): Promise<Pin> {
    const pin = this.pins.get(image)
    const had = this.pinned(image)
    const wanted = keepSettings && had !== undefined ? had : await this.isolated(image)
    // Ignore a release's `purge` flag when rolling back to that release, or when installing it on a host that is new to
    // the app. In both cases, any app data was added after the original purge and must be kept.
    const sparesData = keepSettings || (within === undefined && this.pins.isEmpty())
    const workload = wanted.purge === true && sparesData ? { ...wanted, purge: false } : wanted
    const isSame = pin !== undefined && had !== undefined && isSameWorkload(had, workload)
    return isSame ? pin : { workload, proven: false, before: had }
  }

  /** Whether the program cannot modify its slot. */
  async isConfined(workload: Workload): Promise<boolean> {
    // Never assume this of a layer declared in fleetd.yaml, because some of its settings can change without a new slot.
    // That holds even if the layer still runs a release deployed before it was declared.
    const fromRelease = workload.fromRelease && this.configured === undefined
    return (await this.runtimes.of(workload)?.isConfined({ ...workload, fromRelease })) === true
  }

  /** Resolves a workload's user, variables and secrets. */
  resolve(
    workload: Workload,
    { variables, given = {}, ...place }: Pick<RuntimePlacement, 'image' | 'slot'> & Partial<RuntimePlacement>,
  ): Promise<ProgramInstance> {
    const placement = { ...place, given, variables: { ...this.context.variables(place.image), ...variables } }
    return this.runtimes.instance(workload, placement, timeLimit(SECRETS_TIMEOUT_MS))
  }

  /** Resolves a workload for a command or a check of its settings. It gets the port and address of `beside`, if any. */
  async resolveForCommand(
    workload: Workload,
    image: Digest,
    slot: string,
    beside?: { readonly port: number | undefined; readonly colour: Colour },
  ): Promise<ProgramInstance> {
    const { host, layer } = this.init
    const { port, colour = 'blue' } = beside ?? {}
    if (workload.run.usesFleetPort !== true) return this.resolve(workload, { image, slot, colour })
    const FLEET_PORT = `${port ?? (await host.freePorts.take({ holder: layer }))}`
    return this.resolve(workload, { image, slot, colour, given: { FLEET_PORT } })
  }

  /** Returns the uid that a start of the image would give FLEET_DATA to. Undefined if the data cannot be shared. */
  async dataOwnerOf(image: Digest, slot: string): Promise<number | undefined> {
    const workload = await this.isolated(image)
    return this.runtimes.of(workload)?.dataOwner(await this.resolveForCommand(workload, image, slot))
  }

  /** Prepares the image's slot for the workload, and checks that it can start. No program may run in the slot. */
  async activate(workload: Workload, image: Digest): Promise<void> {
    const { slots } = this.context
    await this.runtimes
      .of(workload)
      ?.activate(await this.resolveForCommand(workload, image, slots.directoryOf(image)!), {
        mayHavePrivateFiles: slots.mayHavePrivateFiles(image),
      })
  }
}
