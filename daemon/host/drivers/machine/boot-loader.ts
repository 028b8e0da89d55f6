import type { SlotName } from '../../../../rollout/index.ts'

/** The configured name and the resolved device path of each of the two root partitions. */
export type Partitions = Readonly<Record<SlotName, { readonly name: string; readonly device: string }>>

/** What the `machine` driver needs of a boot loader. Every step is idempotent, and durable when it resolves. */
export interface BootLoader {
  /** Whether the boot loader can start only kernels that are EFI executables. */
  readonly needsEfi: boolean
  booted(): Promise<SlotName>
  /** Where a slot's `vmlinuz` and `initrd.img` are kept. */
  directoryOf(slot: SlotName): string
  /** Throws `unavailable` if the boot loader would not obey `try`, or would not fall back to `good`. */
  assertReady(good: SlotName): Promise<void>
  /** Called after the slot's partition and kernel directory have been written. */
  written(slot: SlotName, hasInitrd: boolean): Promise<void>
  /** Boots the slot once, with a timer that resets the machine after `seconds`. */
  try(slot: SlotName, seconds: number): Promise<void>
  /** Makes the slot the default for all future boots. */
  commit(slot: SlotName): Promise<void>
  /** Makes the slot the default, and disables booting the other slot so that it can be overwritten. */
  back(slot: SlotName): Promise<void>
}

export const SLOTS: readonly SlotName[] = ['a', 'b']
export const KERNEL = 'vmlinuz'
export const INITRD = 'initrd.img'
