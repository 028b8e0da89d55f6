import { existsSync } from 'node:fs'
import { mkdir, open, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../../protocol/index.ts'
import { otherSlot, type SlotName, type Tried } from '../../../../rollout/index.ts'
import { syncDirectory, writeDurably } from '../../../base/state/index.ts'
import {
  type BootEntry,
  formatLines,
  type Lines,
  optionsOf,
  parseLines,
  readEntries,
  slotOfRoot,
  valuesOf,
} from './boot-entries.ts'
import { type BootLoader, INITRD, KERNEL, type Partitions, SLOTS } from './boot-loader.ts'
import { bootedOptions, trialOptions, without } from './kernel-options.ts'
import { isMountedAsRoot } from './partitions.ts'

const USUAL_MOUNTS = ['/efi', '/boot/efi', '/boot']
/** The sort key of fleetd's boot entries. systemd-boot orders entries by sort key, then by descending version. */
const SORT_KEY = '0-fleetd'
/** Maps each EFI variable that overrides the boot order (see the Boot Loader Interface) to its `bootctl` command. */
const OVERRIDES = { Default: 'set-default', OneShot: 'set-oneshot' }
const variablePath = (name: string): string =>
  `/sys/firmware/efi/efivars/LoaderEntry${name}-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f`

/**
 * Controls systemd-boot using only files. A trial entry has the highest version, so it boots first. Its file name has a
 * boot counter of 1, so after one boot the boot loader sorts it last. A committed entry has no counter, so it survives
 * any number of resets. `fleetd/SLOT.entry` keeps a slot's boot settings even while the slot has no entry.
 */
export class SystemdBoot implements BootLoader {
  readonly needsEfi = true
  private readonly root: string
  private readonly entries: string

  constructor(
    private readonly partitions: Partitions,
    mount: string | undefined,
  ) {
    const candidates = mount === undefined ? USUAL_MOUNTS : [mount]
    this.root = candidates.find(path => existsSync(join(path, 'loader/entries'))) ?? candidates[0]!
    this.entries = join(this.root, 'loader/entries')
  }

  async booted(): Promise<SlotName> {
    for (const slot of SLOTS) if (await isMountedAsRoot(this.partitions[slot].device)) return slot
    const slot = await slotOfRoot(await bootedOptions(), this.partitions)
    if (slot !== undefined) return slot
    const { a, b } = this.partitions
    throw new FleetError(
      'bad-input',
      `this host was booted from neither ${a.name} nor ${b.name}; the "slots" setting must include the current root partition`,
    )
  }

  directoryOf(slot: SlotName): string {
    return join(this.root, 'fleetd', slot)
  }

  async assertReady(good: SlotName): Promise<void> {
    const notReady = (why: string): FleetError => new FleetError('unavailable', why)
    if (!existsSync(this.entries))
      throw notReady(`${this.entries} does not exist; mount the boot partition, or set bootPartition`)
    // Refuse if a default entry is set explicitly: systemd-boot would boot that entry even with no tries left.
    const settings = join(this.root, 'loader/loader.conf')
    if (valuesOf(parseLines(await readFile(settings, 'utf8').catch(() => '')), 'default').length > 0)
      throw notReady(`${settings} sets a default entry; remove that line to let fleetd choose the boot entry`)
    for (const [name, verb] of Object.entries(OVERRIDES))
      if (existsSync(variablePath(name)))
        throw notReady(`a boot entry was chosen by hand; to let fleetd choose, run: bootctl ${verb} ""`)
    const first = (await this.list()).find(({ lines }) => valuesOf(lines, 'sort-key').some(key => key < SORT_KEY))
    if (first !== undefined) throw notReady(`boot entry ${first.file} sorts before fleetd's entry; change its sort-key`)
    await this.linesFor(good)
  }

  async written(slot: SlotName, hasInitrd: boolean): Promise<void> {
    // Pass the machine id as a kernel option. Otherwise, with a read-only root, systemd would generate a new id at each
    // boot.
    const id = (await readFile('/etc/machine-id', 'utf8').catch(() => '')).trim()
    const other = await this.linesFor(otherSlot(slot))
    const inherited = without(optionsOf(other), 'root', 'initrd')
    const keepsId = /^[0-9a-f]{32}$/.test(id) && !inherited.some(word => word.startsWith('systemd.machine_id='))
    const options = [
      `root=${this.partitions[slot].name}`,
      ...(keepsId ? [`systemd.machine_id=${id}`] : []),
      ...inherited,
    ]
    await this.remember(slot, [
      ['linux', `/fleetd/${slot}/${KERNEL}`],
      ...(hasInitrd ? [['initrd', `/fleetd/${slot}/${INITRD}`] as const] : []),
      ...other.filter(([key]) => key.startsWith('devicetree')),
      ['options', options.join(' ')],
    ])
  }

  async try(slot: SlotName, seconds: number): Promise<void> {
    const lines = await this.linesFor(slot)
    const options = ['options', trialOptions(optionsOf(lines), seconds).join(' ')] as const
    await this.putFirst(slot, `fleetd-${slot}+1.conf`, [...lines.filter(([key]) => key !== 'options'), options])
  }

  async tried(slot: SlotName): Promise<Tried> {
    const entry = (await this.list()).find(each => each.slot === slot && isTrial(each))
    if (entry === undefined) return 'unknown'
    // The boot loader lowers the counter in the file's name before it starts the kernel.
    return entry.file.includes('+0') ? 'yes' : 'no'
  }

  async commit(slot: SlotName): Promise<void> {
    const file = `fleetd-${slot}.conf`
    await this.putFirst(slot, file, await this.linesFor(slot))
    await this.remove(entry => entry.slot === slot && isOwn(entry) && entry.file !== file)
  }

  async back(slot: SlotName): Promise<void> {
    // Check the entry's content as well as its name, because a reset can leave the file empty.
    const isWhole = (await this.list()).some(entry => entry.file === `fleetd-${slot}.conf` && entry.slot === slot)
    if (!isWhole) await this.commit(slot)
    await this.remove(entry => entry.slot === otherSlot(slot))
  }

  private list(): Promise<BootEntry[]> {
    return readEntries(this.entries, this.partitions)
  }

  private templateOf(slot: SlotName): string {
    return join(this.root, 'fleetd', `${slot}.entry`)
  }

  private async remember(slot: SlotName, lines: Lines): Promise<void> {
    await mkdir(join(this.root, 'fleetd'), { recursive: true })
    await writeToFat(this.templateOf(slot), formatLines(lines))
  }

  /** Returns a slot's boot entry template. For the originally installed OS, creates it from the existing boot entry. */
  private async linesFor(slot: SlotName): Promise<Lines> {
    const stored = parseLines(await readFile(this.templateOf(slot), 'utf8').catch(() => ''))
    if (stored.length > 0) return stored
    const booted = await bootedOptions()
    const theirs = (await this.list()).filter(entry => entry.slot === slot && !isTrial(entry))
    // Match the booted command line, to rule out rescue entries (extra options) and older kernels (different initrd).
    const isBooted = ({ lines }: BootEntry): boolean =>
      optionsOf(lines).every(word => booted.includes(word)) &&
      valuesOf(lines, 'initrd').every(path => booted.includes(`initrd=${path.replaceAll('/', '\\')}`))
    const entry = theirs.findLast(isBooted) ?? theirs.at(-1)
    if (entry === undefined)
      throw new FleetError(
        'unavailable',
        `cannot find the slot's boot entry: no entry in ${this.entries} has root=${this.partitions[slot].name}`,
      )
    // Set root= to the configured partition, because the next image may have the same file system UUID or label.
    const options = [`root=${this.partitions[slot].name}`, ...without(optionsOf(entry.lines), 'root')].join(' ')
    const kept = entry.lines.filter(([key]) => !['title', 'version', 'sort-key', 'machine-id', 'options'].includes(key))
    const lines: Lines = [...kept, ['options', options]]
    await this.remember(slot, lines)
    return lines
  }

  private async putFirst(slot: SlotName, file: string, lines: Lines): Promise<void> {
    const versions = (await this.list()).filter(isOwn).map(entry => Number(valuesOf(entry.lines, 'version')[0]) || 0)
    const head: Lines = [
      ['title', `fleetd slot ${slot}`],
      ['sort-key', SORT_KEY],
      ['version', `${Math.max(0, ...versions) + 1}`],
    ]
    await writeToFat(join(this.entries, file), formatLines([...head, ...lines]))
  }

  /** Removes the matching boot entries. Entries that fleetd did not write are renamed to *.disabled instead. */
  private async remove(isUnwanted: (entry: BootEntry) => boolean): Promise<void> {
    for (const entry of (await this.list()).filter(isUnwanted)) {
      const path = join(this.entries, entry.file)
      await (isOwn(entry) ? rm(path) : rename(path, `${path}.disabled`).then(() => syncFile(`${path}.disabled`)))
    }
    await syncDirectory(this.entries)
  }
}

/**
 * Writes a file durably and syncs it again after the rename. FAT stores a renamed file's size and location in the new
 * directory entry only when the file is synced.
 */
async function writeToFat(path: string, text: string): Promise<void> {
  await writeDurably(path, text)
  await syncFile(path)
}

async function syncFile(path: string): Promise<void> {
  const file = await open(path, 'r')
  await file.sync().finally(() => file.close())
}

const isOwn = ({ file }: BootEntry): boolean => /^fleetd-[ab](\+.*)?\.conf$/.test(file)
const isTrial = (entry: BootEntry): boolean => isOwn(entry) && entry.file.includes('+')
