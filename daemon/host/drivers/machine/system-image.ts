import { FleetError } from '../../../../protocol/index.ts'
import type { TopFile } from '../../../../rollout/index.ts'

/** The parts of an image for the `machine` driver. */
export interface SystemImage {
  readonly root: TopFile
  readonly kernel: TopFile
  readonly initrd: TopFile | undefined
}

/** The file names that common image builders give to each part. */
const PARTS = {
  initrd: { pattern: /^(initrd|initramfs)|\.initrd$/, name: 'initrd', example: 'initrd.img' },
  kernel: { pattern: /^(vmlinuz|bzImage|zImage|Image$|kernel)|\.vmlinuz$/, name: 'kernel', example: 'vmlinuz' },
  root: { pattern: /^root(fs)?\.img$|\.(raw|ext[234]|squashfs|erofs)$/, name: 'root file system', example: 'root.img' },
} as const

/** Maps the machine types of the PE executable format to Node's `process.arch` values. */
const PE_MACHINES: Readonly<Record<number, string>> = {
  332: 'ia32',
  450: 'arm',
  20580: 'riscv64',
  25188: 'loong64',
  34404: 'x64',
  43620: 'arm64',
}

/** Signatures of formats often supplied by mistake as a root file system: offset, hex bytes and description. */
const NOT_A_FILE_SYSTEM: readonly (readonly [number, string, string])[] = [
  [0, '1f8b08', 'is compressed with gzip'],
  [0, 'fd377a585a00', 'is compressed with xz'],
  [0, '28b52ffd', 'is compressed with zstd'],
  [0, '425a68', 'is compressed with bzip2'],
  [0, '04224d18', 'is compressed with lz4'],
  [0, '02214c18', 'is compressed with legacy lz4'],
  [0, '504b0304', 'is a zip archive'],
  [0, '514649fb', 'is a qcow2 disk'],
  [257, '7573746172', 'is a tar archive'],
  [512, '4546492050415254', 'is a whole disk with a partition table'],
]

const refuse = (why: string): FleetError => new FleetError('refused', why)

const hasAt = ({ head }: TopFile, offset: number, hex: string): boolean =>
  Buffer.from(head.subarray(offset, offset + hex.length / 2)).toString('hex') === hex

/** Finds an image's root file system, kernel and initrd. Throws `refused` if this machine could not boot them. */
export function systemImageOf(
  files: readonly TopFile[],
  host: { readonly architecture: string; readonly needsEfi: boolean },
): SystemImage {
  const find = (part: keyof typeof PARTS): TopFile | undefined => {
    const { pattern, name } = PARTS[part]
    const found = files.filter(({ path, size }) => size > 0 && pattern.test(path))
    if (found.length > 1)
      throw refuse(`the image has more than one ${name}: ${found.map(({ path }) => path).join(', ')}`)
    return found[0]
  }
  const need = (part: 'kernel' | 'root'): TopFile => {
    const file = find(part)
    if (file === undefined)
      throw refuse(`the image has no ${PARTS[part].name}; add a file named ${PARTS[part].example}`)
    return file
  }
  const image = { root: need('root'), kernel: need('kernel'), initrd: find('initrd') }
  const mistake = NOT_A_FILE_SYSTEM.find(([offset, hex]) => hasAt(image.root, offset, hex))
  if (mistake !== undefined) throw refuse(`${image.root.path} ${mistake[2]}, but must be a raw file system image`)
  assertBootable(image.kernel, host)
  return image
}

function assertBootable(kernel: TopFile, { architecture, needsEfi }: Parameters<typeof systemImageOf>[1]): void {
  const efi = efiHeaderOf(kernel)
  // Reject a kernel that UEFI cannot load: the firmware would wait at its prompt, where no timer resets the machine.
  if (needsEfi && efi === undefined) throw refuse(`${kernel.path} is not a kernel that UEFI can start`)
  if (efi !== undefined && efi.bytes > kernel.size) throw refuse(`${kernel.path} is truncated`)
  const builtFor = efi?.architecture ?? bareArchitectureOf(kernel) ?? architecture
  if (builtFor !== architecture) throw refuse(`the image's kernel is for ${builtFor}, but this host is ${architecture}`)
}

/** Reads a kernel's PE header. In the result, `bytes` is the file offset at which the last section ends. */
function efiHeaderOf(kernel: TopFile): { architecture: string; bytes: number } | undefined {
  const head = Buffer.from(kernel.head)
  const at = hasAt(kernel, 0, '4d5a') && head.byteLength >= 64 ? head.readUInt32LE(60) : -1
  if (at < 0 || at + 24 > head.byteLength || !hasAt(kernel, at, '50450000')) return undefined
  const machine = head.readUInt16LE(at + 4)
  const first = at + 24 + head.readUInt16LE(at + 20)
  const end = Math.min(head.byteLength, first + 40 * head.readUInt16LE(at + 6))
  let bytes = 0
  for (let section = first; section + 40 <= end; section += 40)
    bytes = Math.max(bytes, head.readUInt32LE(section + 20) + head.readUInt32LE(section + 16))
  return { architecture: PE_MACHINES[machine] ?? `machine type 0x${machine.toString(16)}`, bytes }
}

/** Detects the architecture of a non-EFI kernel from the Linux boot magic numbers "ARM\x64" and "HdrS". */
function bareArchitectureOf(kernel: TopFile): string | undefined {
  if (hasAt(kernel, 0x38, '41524d64')) return 'arm64'
  return hasAt(kernel, 0x202, '48647253') ? 'x64' : undefined
}
