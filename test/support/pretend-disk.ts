import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

// Simulates a disk and its boot loaders with plain files. The disk has two root partitions and a boot partition.

export const SLOT_BYTES = 64 * 1024
export type Slot = 'a' | 'b'
export type Fault = 'panic' | 'no-fleetd' | 'no-network' | 'breaks-app' | 'unhealthy'

/** The content of a simulated root file system. */
export interface System {
  readonly name: string
  readonly fault?: Fault | undefined
}

export const rootOf = (system: System, bytes = SLOT_BYTES): Buffer => Buffer.from(JSON.stringify(system).padEnd(bytes))

/** Builds a fake kernel with the headers of an EFI executable that has one section. */
export function kernelOf(name: string, architecture: string = process.arch): Buffer {
  const kernel = Buffer.alloc(8192, name)
  kernel.fill(0, 0, 256).write('MZ')
  kernel.writeUInt32LE(64, 60)
  kernel.write('PE\0\0', 64)
  kernel.writeUInt16LE(architecture === 'arm64' ? 0xaa64 : 0x8664, 68)
  kernel.writeUInt16LE(1, 70)
  kernel.writeUInt32LE(kernel.byteLength - 512, 88 + 16)
  kernel.writeUInt32LE(512, 88 + 20)
  return kernel
}

export const OTHER_ARCHITECTURE = process.arch === 'arm64' ? 'x64' : 'arm64'

/** Writes a directory for `fleetctl image build`. Entries in `parts` override its files, and null omits a file. */
export function writeSystem(directory: string, system: System, parts: Record<string, Buffer | null> = {}): string {
  mkdirSync(directory, { recursive: true })
  for (const [name, bytes] of Object.entries({ 'root.img': rootOf(system), vmlinuz: kernelOf(system.name), ...parts }))
    if (bytes !== null) writeFileSync(join(directory, name), bytes)
  return directory
}

export class PretendDisk {
  readonly esp: string
  readonly entries: string

  constructor(readonly directory: string) {
    this.esp = this.path('esp')
    this.entries = join(this.esp, 'loader/entries')
    mkdirSync(this.entries, { recursive: true })
    writeFileSync(this.path('a'), rootOf({ name: 'installed' }))
    writeFileSync(this.path('b'), Buffer.alloc(SLOT_BYTES))
    writeFileSync(join(this.esp, 'vmlinuz'), kernelOf('installed'))
    writeFileSync(join(this.entries, 'installed.conf'), `linux /vmlinuz\noptions root=${this.path('a')} ro quiet\n`)
    writeFileSync(this.path('default'), 'a')
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  systemIn(slot: Slot): System {
    return JSON.parse(readFileSync(this.path(slot), 'utf8'))
  }

  /** Simulates a GRUB-style boot. The file `next` names a slot for one boot only; without it, `default` is used. */
  bootByVariables(): { slot: Slot; options: string } {
    const slot = readFileSync(this.path(existsSync(this.path('next')) ? 'next' : 'default'), 'utf8').trim() as Slot
    rmSync(this.path('next'), { force: true })
    return { slot, options: `root=${this.path(slot)}` }
  }

  /**
   * Simulates systemd-boot. Picks the entry `chosen` if it exists, and otherwise ranks the entries by tries left,
   * sort-key and version. Decrements the picked entry's boot counter.
   */
  bootByEntries(chosen?: string): { slot: Slot; options: string } {
    const entries = readdirSync(this.entries)
      .filter(file => file.endsWith('.conf'))
      .map(file => {
        const text = readFileSync(join(this.entries, file), 'utf8')
        const value = (key: string) => new RegExp(`^${key} (.*)$`, 'm').exec(text)?.[1]
        const [, id = '', left, done = '0'] = /^([^+]*)(?:\+(\d+)(?:-(\d+))?)?\.conf$/.exec(file)!
        return { file, id, left, done, value, key: value('sort-key') ?? '~', version: Number(value('version') ?? 0) }
      })
      .sort(
        (x, y) => +(x.left === '0') - +(y.left === '0') || +(x.key > y.key) - +(x.key < y.key) || y.version - x.version,
      )
    const entry = entries.find(({ id }) => id === chosen) ?? entries[0]
    if (entry === undefined) throw new Error('the machine has no boot entry')
    const { file, id, left, done, value } = entry
    if (Number(left) > 0)
      renameSync(join(this.entries, file), join(this.entries, `${id}+${Number(left) - 1}-${Number(done) + 1}.conf`))
    const options = value('options')!
    const slot = /root=\S*([ab])(?: |$)/.exec(options)![1] as Slot
    if (!readFileSync(join(this.esp, value('linux')!)).equals(kernelOf(this.systemIn(slot).name)))
      throw new Error(`${file} starts a kernel that does not belong to its root file system`)
    return { slot, options }
  }
}
