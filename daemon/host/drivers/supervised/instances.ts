import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, settings } from '../../../../protocol/index.ts'
import { type OverlapPhase, servingInstance } from '../../../../rollout/index.ts'
import { PLAIN_FILES, readRecord } from '../../../base/state/index.ts'
import { pause } from '../../../base/time-limit.ts'
import type { HealthReport } from '../checks/monitor.ts'
import type { FlipOptions, HookAnswer, OverlapSteps } from '../driver.ts'
import { drainWithin, runLayerHook } from '../hooks.ts'
import { NETWORK_DRAIN_MS } from '../private-network.ts'
import { COLOURS, type Colour, otherColour } from '../process/colours.ts'
import { Instance, type LayerParts, type Place } from './instance.ts'

const INSTANCES_FILE = 'instances.json'

const recordSchema = z.object({
  /** The colour of the only instance, or of the old one if there are two. */
  colour: z.enum(COLOURS),
  /** `from` and `to` are the slots of the old instance and the new one. */
  overlap: z.object({ phase: z.enum(['trial', 'promoted', 'discarded']), from: z.string(), to: z.string() }).optional(),
  /** The token of the permit under which the newest instance was promoted, until that permit is released. */
  promotedUnder: z.number().optional(),
})
type InstancesRecord = z.infer<typeof recordSchema>

/** The state of an app that has never started first. It needs no file. */
const ONLY_BLUE: InstancesRecord = { colour: 'blue' }

/**
 * A layer's instances: normally one, and two while an update starts first. Each step is recorded before it is taken,
 * so that a restarted daemon adopts both.
 */
export class Instances implements OverlapSteps {
  private readonly of: Readonly<Record<Colour, Instance>>
  private record = ONLY_BLUE
  private lastServing: Instance | undefined
  /** Counts the times that the traffic has moved. */
  private switches = 0
  /** Whether clients may have been sent to the new instance. */
  private hasServed = true

  constructor(
    private readonly layer: LayerParts,
    private readonly onChange: () => void,
  ) {
    const create = (colour: Colour): Instance => new Instance(colour, layer, () => this.placeOf(colour), this.changed)
    this.of = { blue: create('blue'), green: create('green') }
  }

  /** The instance in the current slot. */
  get current(): Instance {
    return this.phase === 'promoted' ? this.second : this.first
  }

  /** The instance that an update is judged by. */
  get newest(): Instance {
    return this.phase === undefined ? this.first : this.second
  }

  /** The instance that gets the app's traffic. */
  get serving(): Instance {
    const { phase } = this
    return phase !== undefined && servingInstance(phase, this.judgedHealth().health) === 'new'
      ? this.second
      : this.first
  }

  get all(): Instance[] {
    return this.phase === undefined ? [this.first] : [this.first, this.second]
  }

  candidate(): Digest | undefined {
    return this.newest === this.current ? undefined : this.newest.place()?.digest
  }

  promotedUnder(): number | undefined {
    return this.record.promotedUnder
  }

  healthOf(instance: Instance): HealthReport {
    const { host, layer } = this.layer.init
    // A service whose own checks fail gets no traffic, so the old instance must not give way to it.
    const report = instance === this.current ? instance.monitor.health() : instance.monitor.healthWithServices()
    const isBlamed = instance === this.newest && instance.state().state === 'running'
    const problem = isBlamed ? host.ports?.problem(layer) : undefined
    return problem === undefined ? report : { health: 'failing', reason: problem }
  }

  judgedHealth(): HealthReport {
    return this.healthOf(this.newest)
  }

  /** Reads the record, and stops an instance that it does not list. */
  async load(): Promise<void> {
    const { files = PLAIN_FILES } = this.layer.init
    const { workloads } = this.layer
    const { slots } = this.layer.context
    const { overlap, ...stored } = (await readRecord(files, this.file, recordSchema)) ?? ONLY_BLUE
    const isWhole = overlap !== undefined && [overlap.from, overlap.to].every(slot => slots.at(slot) !== undefined)
    const colour = overlap?.phase === 'promoted' ? otherColour(stored.colour) : stored.colour
    this.record = isWhole ? { ...stored, overlap } : { ...stored, colour }
    if (overlap?.phase === 'promoted' && slots.at(overlap.to) !== undefined) await slots.correct(overlap.to)
    if (this.phase !== undefined) return
    if (this.second.program.isRecorded()) {
      await this.second.endLeftover()
      for (const runtime of ['process', 'container'] as const)
        await workloads.runtimes.of({ runtime })!.stopped(this.second.colour)
    }
    for (const colour of COLOURS) await this.of[colour].program.endTrial()
  }

  /** Adopts or starts each instance, but does not start one that was being stopped. */
  async adoptOrStart(): Promise<void> {
    for (const instance of this.all) {
      const isWanted = instance === this.current || this.phase === 'trial'
      if (isWanted || (await instance.program.leftoverVariables()) !== undefined) await instance.adoptOrStart()
      else await instance.endLeftover()
    }
  }

  /** Whether the image asks to start first, and can run beside the current one. */
  async isPossible(image: Digest): Promise<boolean> {
    const { workloads, context, init, data } = this.layer
    if (!settings.startsFirst(workloads.desired(image).run.order, data.report())) return false
    const { networkMode, usesFleetPort, stopped } = workloads.desired(image).run
    if (stopped !== undefined) return false
    // On the host's interfaces, both containers would listen on the same ports.
    if (this.current.hasEnded() || (networkMode === 'host' && usesFleetPort !== true)) return false
    // The old instance serves nobody, and its fault would count against the new one.
    if (init.host.ports?.problem(init.layer) !== undefined) return false
    const owner = await this.current.dataOwner().catch(() => undefined)
    if (owner === undefined) return false
    // A release that cannot be resolved fails at its start, which must not cost the old instance.
    const next = await workloads.dataOwnerOf(image, context.slots.directoryOf(image)!).catch(() => owner)
    // The new instance takes over FLEET_DATA, which would lock an old one of another user out of it.
    if (next !== owner) init.log.warn('the new release runs as another user, so this update uses stop-first')
    return next === owner
  }

  async start(image: Digest, signal: AbortSignal, options: FlipOptions): Promise<void> {
    const { workloads, context } = this.layer
    if (this.phase !== 'trial' || this.candidate() !== image) {
      await this.end(signal)
      const [from, to] = [context.slots.current().slot!, context.slots.find(image)!]
      const pin = await workloads.pinFor(image, options)
      if (to !== from) await workloads.activate(pin.workload, image)
      if (pin !== workloads.pins.get(image)) await workloads.pins.set(image, pin)
      await this.layer.outcomes.begin(image, pin.workload.run.restart, options)
      if (to !== from) await context.slots.markUsed(to)
      await this.second.program.beginTrial()
      await this.save({ colour: this.record.colour, overlap: { phase: 'trial', from, to } })
      // A client may still have the port of an earlier instance.
      this.second.port = undefined
      this.hasServed = false
    }
    await this.second.start()
    this.changed()
  }

  async drainOld(signal: AbortSignal): Promise<void> {
    for (let seen = -1; seen !== this.switches && this.phase === 'trial' && this.serving === this.second;) {
      seen = this.switches
      await this.waitForClients(this.first, signal)
    }
  }

  async promote(signal: AbortSignal, { token }: FlipOptions): Promise<boolean> {
    const { colour, overlap } = this.record
    if (this.record.promotedUnder !== token || token === undefined) {
      if (overlap?.phase !== 'trial' || this.serving !== this.second) return false
      await this.save({ colour, overlap: { ...overlap, phase: 'promoted' }, promotedUnder: token })
    }
    await this.end(signal)
    return true
  }

  async end(signal: AbortSignal): Promise<void> {
    const { context, init } = this.layer
    const { colour, overlap, promotedUnder } = this.record
    if (overlap === undefined) return
    const isPromoted = overlap.phase === 'promoted'
    if (isPromoted) {
      await context.slots.correct(overlap.to)
      await this.second.watchData()
    } else await this.saveIfPossible({ colour, overlap: { ...overlap, phase: 'discarded' } })
    this.changed()
    if (!isPromoted && this.hasServed) await this.waitForClients(this.second, signal)
    const leaving = isPromoted ? this.first : this.second
    if (isPromoted || this.hasServed) await this.runHooks(leaving, signal)
    await leaving.stop()
    await this.second.program.endTrial()
    // A port that the new instance took from another app must not count against the old one.
    await init.host.ports?.refresh()
    if (isPromoted) await this.save({ colour: otherColour(colour), promotedUnder })
    else await this.saveIfPossible({ colour })
    this.changed()
  }

  /** Ends any overlap, and forgets the permit that it was under. */
  async settle(signal: AbortSignal): Promise<void> {
    await this.end(signal)
    if (this.record.promotedUnder !== undefined) await this.save({ colour: this.record.colour })
  }

  /** Stops every instance. The next one is blue, whose file names every release of fleetd knows. */
  async clear(): Promise<void> {
    await Promise.all(this.all.map(instance => instance.stop()))
    if (this.record.colour === 'blue' && this.phase === undefined) return
    for (const colour of COLOURS) await this.of[colour].program.endTrial()
    await this.save(ONLY_BLUE)
  }

  /** Stops supervising, and leaves the programs as they are. */
  async release(): Promise<void> {
    await Promise.all(COLOURS.map(colour => this.of[colour].program.release()))
  }

  stopChecks(): void {
    for (const colour of COLOURS) this.of[colour].monitor.stop()
  }

  private get phase(): OverlapPhase | undefined {
    return this.record.overlap?.phase
  }

  /** The only instance, or the old one. */
  private get first(): Instance {
    return this.of[this.record.colour]
  }

  private get second(): Instance {
    return this.of[otherColour(this.record.colour)]
  }

  private get file(): string {
    return join(this.layer.init.directory, INSTANCES_FILE)
  }

  private placeOf(colour: Colour): Place | undefined {
    const { slots } = this.layer.context
    const { overlap } = this.record
    const slot = colour === this.record.colour ? (overlap?.from ?? slots.current().slot) : overlap?.to
    return slot === undefined ? undefined : slots.at(slot)
  }

  private readonly changed = (): void => {
    const { serving } = this
    if (serving !== this.lastServing && this.phase !== undefined) {
      this.switches += 1
      this.hasServed ||= serving === this.second
      const which = serving === this.second ? 'new' : 'old'
      this.layer.init.log.info({ event: 'traffic-moved', port: serving.port }, `the ${which} instance gets the traffic`)
    }
    this.lastServing = serving
    this.onChange()
  }

  /** Gives the clients of an instance that no longer gets traffic the time to notice. */
  private async waitForClients(instance: Instance, signal: AbortSignal): Promise<void> {
    const { services, network } = instance.run()
    const drains = Object.values(services).map(({ drain }) => drain)
    await pause(Math.max(network === 'private' ? NETWORK_DRAIN_MS : 0, ...drains), signal)
    signal.throwIfAborted()
  }

  /**
   * Runs the drain hook, which cannot prevent the stop, because the other instance has the traffic by then. The hook may
   * have taken the whole host out of a load balancer, so the other instance's undrain hook follows.
   */
  private async runHooks(leaving: Instance, signal: AbortSignal): Promise<void> {
    const run = async (instance: Instance, name: 'drain' | 'undrain', signal: AbortSignal): Promise<HookAnswer> => {
      const shell = instance.shell(this.current.place()!.digest)
      if (shell === undefined || instance.state().state !== 'running')
        return { answer: 'ok', reason: 'it does not run' }
      return runLayerHook(name, instance.run().hooks, { ...shell, signal }, this.layer.init.log)
    }
    const { drain, timeout } = leaving.run().hooks
    if (drain === undefined) return
    await drainWithin(timeout, signal, limit => run(leaving, 'drain', limit))
    await run(this.current, 'undrain', signal)
  }

  private async save(record: InstancesRecord): Promise<void> {
    const { files = PLAIN_FILES } = this.layer.init
    const isDefault = record.colour === 'blue' && record.overlap === undefined && record.promotedUnder === undefined
    await (isDefault ? files.remove(this.file) : files.write(this.file, `${JSON.stringify(record, null, 2)}\n`))
    this.record = record
  }

  /** A full disk must not keep a failed instance running. A restarted daemon finds the failure in the intent. */
  private async saveIfPossible(record: InstancesRecord): Promise<void> {
    await this.save(record).catch(err => this.layer.init.log.warn({ err }, `cannot write ${this.file}`))
    this.record = record
  }
}
