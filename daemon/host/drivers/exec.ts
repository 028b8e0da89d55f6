import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, fields, INSTALLED_SYSTEM, shortNameOf } from '../../../protocol/index.ts'
import { PLAIN_FILES, readRecord } from '../../base/state/index.ts'
import { createBaseDriver, type DriverInit, type DriverRunner, type RunnerContext } from './base-driver.ts'
import type { ExecConfig } from './config.ts'
import { type Driver, type FlipOptions, flipFailure, type SystemSteps } from './driver.ts'
import { ExecTrial } from './exec-trial.ts'
import { type DetachedFiles, outputOf, runInstallCommand } from './install-command.ts'
import { createProgramRecord } from './process/program-record.ts'

const HEALTH = { interval: 1_000, failures: 3, successes: 1 }
/**
 * The maximum number of attempts to restore the originally installed system. The limit is needed because an `undo`
 * command written for fleetd 0.1 or 0.2 may never succeed at this.
 */
const RESTORE_ATTEMPTS = 5
/** Maps each command to its opposite. */
const STEPS = { switch: 'undo', undo: 'switch' } as const

/**
 * A command that was started but has not reported success. Its work may be partly done, or even complete if the host
 * rebooted before the command returned.
 */
const pendingSchema = z.object({
  step: z.enum(['switch', 'undo']),
  image: fields.digest,
  /**
   * The slot that the command runs in. A restore of the original system, which has no slot, runs in the outgoing
   * image's slot.
   */
  slot: z
    .string()
    .regex(/^[a-i]$/)
    .optional(),
})
type PendingCommand = z.infer<typeof pendingSchema>

/**
 * The `exec` driver: the operator's commands install the image, for example by switching partitions, setting a
 * bootloader variable or calling an API. fleetd unpacks the image, decides when to switch and records which image is
 * current. The commands must be idempotent, because they run again after a crash or reboot.
 */
export function createExecDriver(config: ExecConfig, init: DriverInit): Driver {
  const { health, ...rest } = config
  const checks = [
    ...rest.checks,
    ...(health === undefined ? [] : [{ ...HEALTH, ...health, name: 'health', exec: health.run }]),
  ]
  return createBaseDriver({ ...rest, checks }, init, context => new ExecRunner(config, init, context))
}

class ExecRunner implements DriverRunner {
  readonly system?: SystemSteps
  private readonly trial: ExecTrial | undefined
  /**
   * The pid record and output file for commands that change the host. Such commands outlive the daemon, and are killed
   * only by their timeout.
   */
  private readonly detached: DetachedFiles
  private pending: PendingCommand | undefined
  private run = 1
  private failedRestores = 0
  /** An error message, set if the booted image differs from the recorded one and the record could not be updated. */
  private unrecorded: string | undefined
  /** The background task that resumes a rollback interrupted by a daemon restart. */
  private unfinished: Promise<void> = Promise.resolve()
  private fellBackFrom: Digest | undefined

  constructor(
    private readonly config: ExecConfig,
    private readonly init: DriverInit,
    private readonly context: RunnerContext,
  ) {
    this.detached = {
      record: createProgramRecord(join(init.directory, 'command.json')),
      outputFile: join(init.directory, 'command.log'),
    }
    if (config.wholeHost === false) return
    const trial = new ExecTrial(init)
    this.trial = trial
    this.system = {
      isRestorable: config.undo !== undefined,
      report: () => trial.report(this.pending !== undefined),
      fellBackFrom: () => this.fellBackFrom,
    }
  }

  async start(): Promise<void> {
    const { directory, layer, log, files = PLAIN_FILES } = this.init
    const { record } = this.detached
    this.pending = await readRecord(files, join(directory, 'step.json'), pendingSchema)
    const booted = await this.booted()
    const wasKilled = (await record.name()) !== undefined && (await record.find()) === undefined
    if (wasKilled) await record.clear()
    await this.trial?.start({ wasKilled, booted })
    if (this.pending === undefined && booted !== undefined && booted !== this.current()) await this.follow(booted)
    this.context.changed()
    if (this.pending?.image !== this.current()) return
    // Resume the interrupted rollback, which nothing else retries. Run it in the background, as it may be slow.
    this.unfinished = this.goTo(this.current()).catch(error =>
      log.error({ err: error }, `layer ${layer}: failed to resume the rollback that a restart interrupted`),
    )
  }

  // There is nothing to stop, because the installed software runs independently of fleetd.
  async stop(): Promise<void> {}
  async restart(): Promise<void> {}

  get prepareWrites(): boolean {
    return this.config.prepare !== undefined
  }

  prepare(image: Digest, cwd: string, signal: AbortSignal): Promise<void> {
    return runInstallCommand(this.config.prepare, { name: 'prepare', signal, ...this.shell(image, cwd) })
  }

  async flip(image: Digest, _signal: AbortSignal, options: FlipOptions): Promise<void> {
    await this.unfinished
    await this.goTo(image, options)
  }

  async resume(): Promise<void> {
    await this.unfinished
    if (this.pending === undefined) return
    const hasWayBack = this.current() !== INSTALLED_SYSTEM || this.system?.isRestorable === true
    await (hasWayBack ? this.goTo(this.current()) : this.savePending(undefined))
  }

  async settle(): Promise<void> {
    if (this.pending === undefined) await this.trial?.end()
  }

  state(): ReturnType<DriverRunner['state']> {
    const { pending, run, unrecorded } = this
    if (unrecorded !== undefined) return { state: 'stopped', reason: unrecorded, pid: undefined, run }
    if (pending === undefined)
      return { state: 'running', reason: 'the switch to the image is complete', pid: undefined, run }
    const what = `${pending.image === INSTALLED_SYSTEM ? '' : 'image '}${shortNameOf(pending.image)}`
    return { state: 'starting', reason: `command ${pending.step} for ${what} has not completed`, pid: undefined, run }
  }

  async output(): Promise<string> {
    return ''
  }

  private current(): Digest {
    return this.context.slots.current().digest ?? INSTALLED_SYSTEM
  }

  private shell(image: Digest, cwd: string): Pick<DriverInit, 'log'> & { cwd: string; env: Record<string, string> } {
    return {
      cwd,
      log: this.init.log,
      env: { ...this.context.environment(image), FLEET_DIRECTORY: image === INSTALLED_SYSTEM ? '' : cwd },
    }
  }

  private pathOf(slot: string): string {
    return join(this.init.directory, 'slots', slot)
  }

  /** Returns the slot to use as the working directory of a command for `image`. */
  private slotFor(image: Digest): string | undefined {
    const { slots } = this.context
    return slots.find(image) ?? this.pending?.slot ?? slots.current().slot
  }

  /**
   * Runs the `booted` command. If the output matches no slot's image, the host is assumed to run its originally
   * installed system.
   */
  private async booted(): Promise<Digest | undefined> {
    const { slots } = this.context
    const held = slots.list().flatMap(({ digest }) => digest ?? [])
    const about = this.pending?.image ?? slots.current().digest ?? held[0]
    const slot = about && this.slotFor(about)
    if (this.config.booted === undefined || about === undefined || slot === undefined) return undefined
    try {
      const said = await outputOf(this.config.booted, { name: 'booted', ...this.shell(about, this.pathOf(slot)) })
      return held.find(digest => digest === said) ?? INSTALLED_SYSTEM
    } catch (error) {
      this.init.log.error({ err: error }, `layer ${this.init.layer}: cannot tell which image has booted`)
      return undefined
    }
  }

  /**
   * Updates the slot records to match the image that actually booted. The old image is not recorded as `previous`, so a
   * later return to that image runs the layer's `switch` command, not its `undo` command.
   */
  private async follow(booted: Digest): Promise<void> {
    const { slots } = this.context
    if (this.trial?.report(false) == null) this.fellBackFrom = slots.current().digest
    try {
      await slots.correct(null)
      await slots.correct(slots.find(booted) ?? null)
    } catch (error) {
      this.unrecorded = `the host has booted ${shortNameOf(booted)}, but fleetd cannot record that on disk: ${flipFailure(error).reason}`
    }
  }

  private async savePending(next: PendingCommand | undefined): Promise<void> {
    const { directory, files = PLAIN_FILES } = this.init
    const path = join(directory, 'step.json')
    await (next === undefined ? files.remove(path) : files.write(path, JSON.stringify(next)))
    this.pending = next
    this.context.changed()
  }

  /**
   * Chooses which command, `switch` or `undo`, brings the layer to `image`. An interrupted command is finished by
   * running it again, and reverted by running the opposite one.
   */
  private commandFor(image: Digest): PendingCommand['step'] {
    const { pending } = this
    const { digest, previous } = this.context.slots.current()
    if (this.config.undo === undefined) return 'switch'
    if (image === INSTALLED_SYSTEM) return 'undo'
    if (pending?.image === image) return pending.step
    if (digest === image) return pending === undefined ? 'switch' : STEPS[pending.step]
    return previous === image ? 'undo' : 'switch'
  }

  private async goTo(image: Digest, { token, isRollback = false }: FlipOptions = { isRollback: true }): Promise<void> {
    const { slots } = this.context
    const [step, slot, before] = [this.commandFor(image), this.slotFor(image), this.pending]
    const cwd = slot === undefined ? this.init.directory : this.pathOf(slot)
    await this.trial?.begin(image, token, isRollback)
    await this.savePending({ step, image, slot })
    try {
      await runInstallCommand(this.config[step], { name: step, detached: this.detached, ...this.shell(image, cwd) })
    } catch (error) {
      // A command that reported `busy` has changed nothing, so undo the `savePending` call above.
      const { why, reason } = flipFailure(error)
      if (why === 'busy') await this.savePending(before)
      else if (image === INSTALLED_SYSTEM && ++this.failedRestores >= RESTORE_ATTEMPTS)
        throw new FleetError('refused', reason)
      throw error
    }
    await (image === INSTALLED_SYSTEM ? slots.correct(null) : slots.use(image))
    this.run += 1
    this.failedRestores = 0
    this.unrecorded = undefined
    await this.savePending(undefined)
    await this.trial?.switched()
  }
}
