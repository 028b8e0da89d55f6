import type { SlotName } from '../../../../rollout/index.ts'

/** The two root partitions: as configured, and as devices. */
export type Partitions = Readonly<Record<SlotName, { readonly name: string; readonly device: string }>>

/** What the `machine` driver needs of a boot loader. Every step is idempotent, and durable when it resolves. */
export interface BootLoader {
  /** It starts only kernels that are EFI programs. */
  readonly needsEfi: boolean
  booted(): Promise<SlotName>
  /** Where a slot's `vmlinuz` and `initrd.img` are kept. */
  directoryOf(slot: SlotName): string
  /** Throws `unavailable` if the boot loader would not obey `try`, or would not fall back to `good`. */
  assertReady(good: SlotName): Promise<void>
  /** The slot and its directory have been written. */
  written(slot: SlotName, hasInitrd: boolean): Promise<void>
  /** Boots the slot once, with a timer that resets the machine after `seconds`. */
  try(slot: SlotName, seconds: number): Promise<void>
  /** Boots the slot from now on. */
  commit(slot: SlotName): Promise<void>
  /** Boots the slot from now on, and never the other one, which may be overwritten. */
  back(slot: SlotName): Promise<void>
}

export const SLOTS: readonly SlotName[] = ['a', 'b']
export const KERNEL = 'vmlinuz'
export const INITRD = 'initrd.img'
