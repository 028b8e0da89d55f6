import { type Digest, INSTALLED_SYSTEM, type NodeId } from '../../../protocol/index.ts'
import type { Attempts, BootState, BootStep, Intent, SlotName } from '../../../rollout/index.ts'
import { otherSlot } from '../../../rollout/index.ts'
import { behaviourOf, nameOf, type World } from './world.ts'

const BOOT_MS = 5_000
export const TIMER_MS = 120_000

interface Loader {
  default: SlotName
  once: SlotName | null
  /** Whether it has started the slot that it was last asked to try. */
  hasTried: boolean
}

/** Simulates a machine's disk, boot loader and power, and checks the boot safety invariant (B1) at each boot. */
export class Hardware {
  readonly partitions: Record<SlotName, Digest | null> = { a: INSTALLED_SYSTEM, b: null }
  readonly loader: Loader = { default: 'a', once: null, hasTried: false }
  readonly disk: { boot?: BootState; intent: Intent | null; attempts: Attempts | null } = {
    intent: null,
    attempts: null,
  }
  /** The images that the machine has booted, in order. */
  readonly boots: Digest[] = []
  booted: SlotName = 'a'
  /** Whether the boot loader boots its default even when asked to try the other slot, as after a reboot by kexec. */
  ignoresTries = false
  isManaged = false
  /**
   * The number of steps taken so far. `faults` maps a step number to the reset or daemon kill that happens instead of
   * that step.
   */
  steps = 0
  readonly faults = new Map<number, 'reset' | 'kill'>()
  /**
   * Whether the machine was reset during a trial boot, before fleetd wrote anything to disk. fleetd cannot distinguish
   * such a reset from a kernel panic.
   */
  wasResetUnseen = false
  private life = 0
  private hasTimer = false
  /** The slot that every boot must use, from the time it is committed until the next trial boot is set up. */
  private committed: SlotName | null = null

  constructor(
    readonly world: World,
    readonly node: NodeId,
    private readonly startDaemon: (host: Hardware) => void,
  ) {}

  image(): Digest {
    return this.partitions[this.booted]!
  }

  /** Schedules one daemon step, which is dropped if the daemon has stopped by then. */
  step(delayMs: number, run: () => void): void {
    const { life } = this
    this.world.after(delayMs, () => {
      if (life !== this.life) return
      const fault = this.faults.get(++this.steps)
      if (fault === undefined) run()
      else if (fault === 'reset') this.reset()
      else this.start()
    })
  }

  isAlive(): () => boolean {
    const { life } = this
    return () => life === this.life
  }

  reset(): void {
    this.wasResetUnseen ||= this.disk.boot?.trial?.stage === 'armed' && this.loader.hasTried
    this.boot()
  }

  boot(byHand?: SlotName): void {
    const { world, loader } = this
    const isTry = byHand === undefined && loader.once !== null && !this.ignoresTries
    this.booted = byHand ?? (isTry ? loader.once! : loader.default)
    loader.hasTried ||= isTry
    if (world.planted !== 'endless-tries') loader.once = null
    if (world.planted === 'blessed-at-boot') loader.default = this.booted
    const image = this.partitions[this.booted]
    if (image === null) return void world.violations.push('B1: it booted a partition that is half written')
    if (byHand === undefined && this.committed !== null && this.committed !== this.booted)
      world.violations.push('B1: it went back after the commit')
    if (this.boots.push(image) > 60) world.violations.push(`B1: it is in a boot loop with ${nameOf(image)}`)
    this.life += 1
    this.isManaged = false
    this.hasTimer = isTry && world.planted !== 'no-timer'
    const boot = this.boots.length
    world.after(TIMER_MS, () => boot === this.boots.length && this.hasTimer && this.boot())
    if (behaviourOf(image) === 'panic') this.step(BOOT_MS, () => this.boot())
    else if (behaviourOf(image) !== 'no-fleetd') this.step(BOOT_MS, () => this.start())
  }

  /** Runs the steps one at a time, so that a fault can come between any two. */
  run([step, ...rest]: readonly BootStep[], done: () => void): void {
    if (step === undefined) return done()
    const isSkipped =
      this.world.planted === 'forgets-commit' && step.type === 'save' && step.state.trial?.stage === 'committing'
    this.step(10, () => {
      if (step.type === 'reboot') return this.reboot()
      if (step.type !== 'write') {
        if (!isSkipped) this.apply(step)
        return this.run(rest, done)
      }
      const slot = this.world.planted === 'writes-good-slot' ? otherSlot(step.slot) : step.slot
      this.partitions[slot] = null
      this.step(3_000, () => {
        this.partitions[slot] = step.image
        this.run(rest, done)
      })
    })
  }

  private start(): void {
    const image = this.partitions[this.booted]
    this.life += 1
    if (image !== null && !['panic', 'no-fleetd'].includes(behaviourOf(image))) this.startDaemon(this)
    else if (image !== null && behaviourOf(image) === 'panic') this.boot()
  }

  private reboot(): void {
    if (!this.world.ledger.value.permits.some(({ node }) => node === this.node))
      this.world.violations.push('I1: it rebooted without a permit')
    this.boot()
  }

  private apply(step: Exclude<BootStep, { type: 'write' | 'reboot' }>): void {
    if (step.type === 'save') this.disk.boot = step.state
    else if (step.type === 'stop-timer') this.hasTimer = false
    else if (step.type === 'try') {
      Object.assign(this.loader, { once: step.slot, hasTried: false })
      this.committed = null
    } else {
      Object.assign(this.loader, { default: step.slot, once: null })
      if (step.type === 'commit') this.committed = step.slot
    }
  }

  /** Simulates an operator selecting the other system in the boot menu. */
  fallBack(): void {
    this.committed = null
    this.boot(otherSlot(this.booted))
  }
}
