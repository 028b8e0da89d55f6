import type { SlotName, Tried } from '../../../../rollout/index.ts'

/** The configured name and the resolved device path of each of the two root partitions. */
export type Partitions = Readonly<Record<SlotName, { readonly name: string; readonly device: string }>>

/**
 * The boot loader operations that the `machine` driver uses. Each is idempotent, and resolves only once its change is
 * on disk.
 */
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
  /** Whether the boot loader has started the slot since `try`. Valid until the next `commit` or `back`. */
  tried(slot: SlotName): Promise<Tried>
  /** Makes the slot the default for all future boots. */
  commit(slot: SlotName): Promise<void>
  /** Makes `slot` the default, and marks the other slot unbootable, and thus safe to overwrite. */
  back(slot: SlotName): Promise<void>
}

export const SLOTS: readonly SlotName[] = ['a', 'b']
export const KERNEL = 'vmlinuz'
export const INITRD = 'initrd.img'
