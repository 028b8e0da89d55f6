import { type Digest, INSTALLED_SYSTEM, type Random, seededRandom } from '../../../protocol/index.ts'
import { image, later } from '../../rollout/ledger/fixtures.ts'
import { type Group, group } from '../../rollout/ledger/group.ts'

/**
 * Bugs that the simulator can inject, to prove that the invariant checks detect each one. None is in production code.
 */
export const PLANTED = {
  'blessed-at-boot': 'a system is marked good as soon as its kernel has started',
  'no-timer': 'only fleetd ends a trial',
  'endless-tries': 'the boot loader does not count the try',
  'writes-good-slot': 'the image is written to the slot that has booted',
  'trusts-record': 'fleetd takes the slot that it armed for the one that booted',
  'assumes-tried': 'fleetd does not ask whether the boot loader has tried the new system',
  'forgets-commit': 'the commit is not stored before the boot loader is updated',
} as const
export type Planted = keyof typeof PLANTED

export const BEHAVIOURS = ['good', 'panic', 'no-fleetd', 'no-network', 'breaks-app'] as const
export type Behaviour = (typeof BEHAVIOURS)[number]

/** Returns an image's simulated behaviour. Each test image is named after its behaviour. */
export const behaviourOf = (digest: Digest): Behaviour => BEHAVIOURS.find(name => image(name) === digest) ?? 'good'
export const nameOf = (digest: Digest | null): string =>
  digest === INSTALLED_SYSTEM
    ? 'installed'
    : ([...BEHAVIOURS, 'next'].find(name => image(name) === digest) ?? `${digest}`)

/** The shared simulation state: the group's ledger as one atomic register, a virtual clock and an event queue. */
export class World {
  readonly ledger: Group = group('per-app')
  readonly random: Random
  readonly violations: string[] = []
  readonly listeners: (() => void)[] = []
  private ms = 0
  private readonly queue: { at: number; run(): void }[] = []

  constructor(
    seed: number,
    readonly planted?: Planted,
  ) {
    this.random = seededRandom(seed)
  }

  now() {
    return later(this.ms)
  }

  after(delayMs: number, run: () => void): void {
    const at = this.ms + Math.max(0, delayMs)
    this.queue.splice(this.queue.findLastIndex(event => event.at <= at) + 1, 0, { at, run })
  }

  publish(): void {
    for (const listener of this.listeners) listener()
  }

  runFor(ms: number): void {
    const end = this.ms + ms
    while (this.queue.length > 0 && this.queue[0]!.at <= end && this.violations.length === 0) {
      const event = this.queue.shift()!
      this.ms = event.at
      event.run()
    }
    this.ms = end
  }
}
