import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, FleetError, fields, shortNameOf } from '../../../protocol/index.ts'
import type { SwitchReport } from '../../../rollout/index.ts'
import { bootId, PLAIN_FILES, readRecord } from '../../base/state/index.ts'
import type { DriverInit } from './base-driver.ts'

/** A command may reboot the host once. After another reboot, the boot loader is probably falling back. */
const MAX_REBOOTS = { forward: 1, rollback: 2 }
/** Each start of fleetd gives the image a new deadline, so a host that keeps restarting would never reach one. */
const MAX_STARTS = 5

const trialSchema = z.object({
  token: z.number(),
  image: fields.digest,
  boot: z.string(),
  /** Reboots before the command had succeeded. */
  reboots: z.number(),
  starts: z.number(),
  isSwitched: z.boolean(),
  isRollback: z.boolean(),
  failure: z.string().optional(),
})
type Trial = z.infer<typeof trialSchema>

/** What a new daemon finds. */
export interface StartFacts {
  /** No daemon saw the last command end. That counts as a reboot, since a container keeps its boot id. */
  readonly wasKilled: boolean
  /** What the `booted` command says, if there is one. */
  readonly booted: Digest | undefined
}

/** Counts the reboots and restarts during a flip of an `exec` layer, on disk. */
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
    // With a full disk the count holds for this start only.
    await this.save(this.trial).catch(() => undefined)
  }

  /** Call before each command. Throws `refused` if running it again would only reboot the host once more. */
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

  /** fleetd does not see whether the command had finished its work, so a power cut looks like a fallback. */
  report(isPending: boolean): SwitchReport | null {
    if (this.trial === undefined) return null
    const { token, failure, isSwitched, reboots } = this.trial
    if (failure !== undefined) return { token, state: 'failed', reason: failure, isUnproven: true }
    if (isSwitched) return { token, state: 'on-trial' }
    // A command that was only ever busy has not begun.
    return isPending || reboots > 0 ? { token, state: 'switching' } : null
  }

  private async save(trial: Trial): Promise<void> {
    await this.files.write(this.file, JSON.stringify(trial))
    this.trial = trial
  }
}

function failureOf({ image, reboots, starts, isRollback }: Trial, booted: Digest | undefined): string | undefined {
  // A rollback has no alternative, so it is repeated after what may have been a power cut.
  if (booted !== undefined && booted !== image && !isRollback)
    return `the boot loader fell back: the host booted ${shortNameOf(booted)}`
  if (reboots > MAX_REBOOTS[isRollback ? 'rollback' : 'forward'])
    return `the host has rebooted ${reboots} times without completing the switch; its boot loader probably fell back`
  return starts > MAX_STARTS && !isRollback
    ? `fleetd has started ${starts} times during the switch and its checks`
    : undefined
}
