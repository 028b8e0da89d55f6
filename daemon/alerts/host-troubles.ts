// Finds the trouble that only this host can see, for its health report. The texts stay the same while the trouble
// lasts, so they cause no gossip meanwhile.
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { type DiskUsage, type HostTrouble, MAX_HOST_TROUBLES, MAX_TROUBLE_CAUSE, size } from '../../protocol/index.ts'
import { type Amount, inBytes } from '../../rollout/index.ts'
import { everySeconds } from '../base/every.ts'

const INTERVAL_SECONDS = 5
const MIN_FREE_SHARE = 0.05
/** A disk is no longer nearly full once it has this much more than the limit, so that it does not flap. */
const RECOVERY_FACTOR = 1.2

export interface HostTroublesInit {
  /** The data directory's disk comes first. */
  disks(): Promise<readonly DiskUsage[]>
  minFree(): Amount
  /** The domains that this host serves with a certificate that is missing or about to expire. */
  certificates(): readonly { readonly name: string; readonly problem: string }[]
  onChange(): void
  readonly log: Logger
}

export class HostTroubles {
  private troubles: readonly HostTrouble[] = []
  private cancel: (() => void) | undefined

  constructor(private readonly init: HostTroublesInit) {}

  list(): readonly HostTrouble[] {
    return this.troubles
  }

  start(): void {
    const check = (): void =>
      void this.check().catch(err => this.init.log.warn({ err }, "cannot check this host's disks"))
    this.cancel = everySeconds(INTERVAL_SECONDS, check)
    check()
  }

  stop(): void {
    this.cancel?.()
  }

  async check(): Promise<void> {
    const disks = (await this.init.disks()).flatMap((disk, at) => this.troubleOf(disk, at === 0) ?? [])
    const certificates = this.init
      .certificates()
      .map(({ name, problem }) => ({ kind: 'certificate' as const, subject: name, cause: problem }))
    const found = [...disks, ...certificates]
      .slice(0, MAX_HOST_TROUBLES)
      .map(each => ({ ...each, subject: each.subject.slice(0, 253), cause: each.cause.slice(0, MAX_TROUBLE_CAUSE) }))
    if (isDeepStrictEqual(found, this.troubles)) return
    this.troubles = found
    this.init.onChange()
  }

  private troubleOf({ path, totalBytes, freeBytes }: DiskUsage, holdsImages: boolean): HostTrouble | undefined {
    // At the same point as `doctor` warns: the image store stops at `minFree`.
    const limit = Math.max(MIN_FREE_SHARE * totalBytes, holdsImages ? 2 * inBytes(this.init.minFree(), totalBytes) : 0)
    const known = this.troubles.find(({ kind, subject }) => kind === 'disk' && subject === path)
    if (freeBytes >= limit * (known === undefined ? 1 : RECOVERY_FACTOR)) return undefined
    return (
      known ?? { kind: 'disk', subject: path, cause: `${path} has ${size(freeBytes)} of ${size(totalBytes)} left.` }
    )
  }
}
