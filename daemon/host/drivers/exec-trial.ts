import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, fields, shortNameOf } from '../../../protocol/index.ts'
import type { SwitchReport } from '../../../rollout/index.ts'
import { bootId, PLAIN_FILES, readRecord } from '../../base/state/index.ts'
import type { DriverInit } from './base-driver.ts'

/**
 * The maximum number of reboots during a switch or undo command. Exceeding it suggests that the boot loader keeps
 * falling back to the other image.
 */
const MAX_REBOOTS = { forward: 1, rollback: 2 }
/**
 * The maximum number of daemon starts during a switch. Each start resets the deadline, so without this limit a restart
 * loop would never time out.
 */
const MAX_STARTS = 5

const trialSchema = z.object({
  token: z.number(),
  image: fields.digest,
  boot: z.string(),
  /** The number of reboots before the switch or undo command succeeded. */
  reboots: z.number(),
  starts: z.number(),
  isSwitched: z.boolean(),
  isRollback: z.boolean(),
  failure: z.string().optional(),
})
type Trial = z.infer<typeof trialSchema>

/** What a starting daemon can observe about an image switch that was in progress when the last daemon stopped. */
export interface StartFacts {
  /**
   * True if the last command ended without fleetd seeing its exit. fleetd then assumes a reboot. It cannot rely on the
   * boot id alone, because a containerized host keeps its boot id across reboots.
   */
  readonly wasKilled: boolean
  /** The image reported by the layer's `booted` command, or undefined if the layer has no such command. */
  readonly booted: Digest | undefined
}

/** Counts host reboots and daemon restarts during a flip of an `exec` layer, and stores the counts on disk. */
export class ExecTrial {
  private readonly file: string
  private readonly files: NonNullable<DriverInit['files']>
  private trial: Trial | undefined

  constructor({ directory, files = PLAIN_FILES }: DriverInit) {
    this.file = join(directory, 'trial.json')
    this.files = files
  }

  async start({ wasKilled, booted }: StartFacts): Promise<void> {
    const before = await readRecord(this.files, this.file, trialSchema)
    if (before === undefined) return
    const boot = await bootId()
    const hasRebooted = boot !== before.boot || wasKilled
    const reboots = before.reboots + (hasRebooted && !before.isSwitched ? 1 : 0)
    const trial = { ...before, boot, reboots, starts: before.starts + 1 }
    this.trial = { ...trial, failure: before.failure ?? failureOf(trial, hasRebooted ? booted : undefined) }
    // Ignore a failed save, as on a full disk. The updated counts are then kept only in memory.
    await this.save(this.trial).catch(() => undefined)
  }

  /**
   * Records that a switch or undo command is about to run. Throws `refused` if this switch has already failed, because
   * repeating the command would only reboot the host again.
   */
  async begin(image: Digest, token: number | undefined, isRollback: boolean): Promise<void> {
    const { trial } = this
    if (trial?.image === image && trial.token === (token ?? trial.token)) {
      if (trial.failure !== undefined && !trial.isSwitched) throw new FleetError('refused', trial.failure)
      return
    }
    await this.save({
      token: token ?? 0,
      image,
      boot: await bootId(),
      reboots: 0,
      starts: 0,
      isSwitched: false,
      isRollback,
    })
  }

  switched(): Promise<void> {
    return this.save({ ...this.trial!, isSwitched: true })
  }

  async end(): Promise<void> {
    if (this.trial !== undefined) await this.files.remove(this.file)
    this.trial = undefined
  }

  /**
   * Reports the state of the switch to a new image. A failure is marked unproven (the image may not be at fault),
   * because the host ends up on its old system after a power cut just as it does after a failed boot.
   */
  report(isPending: boolean): SwitchReport | null {
    if (this.trial === undefined) return null
    const { token, failure, isSwitched, reboots } = this.trial
    if (failure !== undefined) return { token, state: 'failed', reason: failure, isUnproven: true }
    if (isSwitched) return { token, state: 'on-trial' }
    // Report nothing if the command has only answered "busy" so far, because the switch has not begun.
    return isPending || reboots > 0 ? { token, state: 'switching' } : null
  }

  private async save(trial: Trial): Promise<void> {
    await this.files.write(this.file, JSON.stringify(trial))
    this.trial = trial
  }
}

function failureOf({ image, reboots, starts, isRollback }: Trial, booted: Digest | undefined): string | undefined {
  // Booting the wrong image fails an update, but not a rollback. A power cut may have caused the wrong boot, and a
  // rollback has nothing to fall back to, so it is retried.
  if (booted !== undefined && booted !== image && !isRollback)
    return `the boot loader fell back: the host booted ${shortNameOf(booted)}`
  if (reboots > MAX_REBOOTS[isRollback ? 'rollback' : 'forward'])
    return `the host has rebooted ${reboots} times without completing the switch; its boot loader probably fell back to the previous image`
  return starts > MAX_STARTS && !isRollback
    ? `fleetd has started ${starts} times during the switch to the new image and its health checks; the host may be in a restart loop`
    : undefined
}
