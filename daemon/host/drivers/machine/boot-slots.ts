import { mkdir, readdir, rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, FleetError } from '../../../../protocol/index.ts'
import { type Copy, type ImageFiles, mib, type SlotName } from '../../../../rollout/index.ts'
import { syncDirectory } from '../../../base/state/index.ts'
import { type BootLoader, INITRD, KERNEL, type Partitions } from './boot-loader.ts'
import { isMountedAsRoot, sizeOf } from './partitions.ts'
import { type SystemImage, systemImageOf } from './system-image.ts'

/** Extra space required on the boot partition, for boot entries and for rounding file sizes up to FAT clusters. */
const SPARE_BYTES = 256 * 1024

/** Puts images into slots: the root file system into the partition, and the kernel where the boot loader finds it. */
export class BootSlots {
  constructor(
    private readonly partitions: Partitions,
    private readonly loader: BootLoader,
    private readonly files: ImageFiles,
  ) {}

  /** Throws `refused` if the image can never run in the slot, and `no-space` if the boot partition is full. */
  async assertFits(slot: SlotName, image: Digest, signal: AbortSignal): Promise<void> {
    const { root, kernel, initrd } = await this.partsOf(image, signal)
    const { name, device } = this.partitions[slot]
    const room = await sizeOf(device)
    if (root.size > room)
      throw new FleetError(
        'refused',
        `the image's root file system ${root.path} is ${mib(root.size)}, but partition ${name} has room for only ${mib(room)}`,
      )
    if (await isMountedAsRoot(device))
      throw new FleetError(
        'unavailable',
        `cannot write the image to partition ${name}: the system is running from it, although the boot loader reports that the other slot was booted`,
      )
    const directory = this.loader.directoryOf(slot)
    await mkdir(directory, { recursive: true })
    const { bavail, bsize } = await statfs(directory)
    const replaced = await Promise.all((await readdir(directory)).map(file => stat(join(directory, file))))
    const free = replaced.reduce((sum, { size }) => sum + size, bavail * bsize)
    const needed = kernel.size + (initrd?.size ?? 0) + SPARE_BYTES
    if (needed > free)
      throw new FleetError(
        'no-space',
        `the image's kernel needs ${mib(needed)} in ${directory}, but only ${mib(free)} are free`,
      )
  }

  /** Whether the slot still matches the image. Even mounting the slot's file system read-write causes a mismatch. */
  async isIntact(slot: SlotName, image: Digest, signal: AbortSignal): Promise<boolean> {
    return this.files.compare(image, this.copiesOf(slot, await this.partsOf(image, signal)), signal)
  }

  async write(
    slot: SlotName,
    image: Digest,
    signal: AbortSignal,
    onProgress?: (fraction: number) => void,
  ): Promise<void> {
    const parts = await this.partsOf(image, signal)
    const directory = this.loader.directoryOf(slot)
    for (const file of [KERNEL, INITRD]) await rm(join(directory, file), { force: true })
    if (!(await this.files.write(image, this.copiesOf(slot, parts), signal, onProgress)))
      throw new FleetError(
        'corrupt',
        `the data read back from ${this.partitions[slot].name} differs from the data written; check the disk`,
      )
    await syncDirectory(directory)
    await this.loader.written(slot, parts.initrd !== undefined)
  }

  private async partsOf(image: Digest, signal: AbortSignal): Promise<SystemImage> {
    const host = { architecture: process.arch, needsEfi: this.loader.needsEfi }
    return systemImageOf(await this.files.list(image, signal), host)
  }

  private copiesOf(slot: SlotName, { root, kernel, initrd }: SystemImage): Copy[] {
    const directory = this.loader.directoryOf(slot)
    return [
      { entry: kernel, target: join(directory, KERNEL) },
      ...(initrd === undefined ? [] : [{ entry: initrd, target: join(directory, INITRD) }]),
      { entry: root, target: this.partitions[slot].device },
    ]
  }
}
