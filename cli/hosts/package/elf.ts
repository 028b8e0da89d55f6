// Reads an ELF file's library dependencies (elf(5)). Unlike ldd and dpkg-shlibdeps, this works for any architecture.

export interface Elf {
  /** The target architecture, from the ELF header's e_machine field. */
  readonly machine: number
  /** The shared libraries that the file loads, such as `libc.so.6`. */
  readonly libraries: readonly string[]
  /** The symbol versions that the file needs from its libraries, such as `GLIBC_2.28`. */
  readonly versions: readonly string[]
  /** The path of an executable's dynamic loader. */
  readonly interpreter?: string | undefined
}

interface Section {
  readonly type: number
  readonly bytes: Buffer
  /** The index of the section that holds this section's string table. */
  readonly link: number
}

const SHT_DYNAMIC = 6
const SHT_GNU_VERNEED = 0x6ffffffe
const DT_NEEDED = 1
const PT_INTERP = 3

/** Parses an ELF file. Returns undefined unless it is a complete little-endian ELF file. */
export function parseElf(file: Buffer): Elf | undefined {
  if (file.toString('latin1', 0, 4) !== '\x7fELF' || file[5] !== 1) return undefined
  const wordBytes = file[4] === 2 ? 8 : 4
  try {
    const sections = sectionsOf(file, wordBytes)
    const names = (type: number, offsetsIn: (bytes: Buffer) => number[]): string[] =>
      sections
        .filter(section => section.type === type)
        .flatMap(({ bytes, link }) => offsetsIn(bytes).map(offset => stringAt(sections[link]!.bytes, offset)))
    return {
      machine: file.readUInt16LE(18),
      libraries: names(SHT_DYNAMIC, bytes => neededLibraries(bytes, wordBytes)),
      versions: names(SHT_GNU_VERNEED, neededVersions),
      interpreter: interpreterOf(file, wordBytes),
    }
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

/** Reads the section table. It reads only the low 32 bits of each field, since every value used here fits in them. */
function sectionsOf(file: Buffer, wordBytes: number): Section[] {
  const table = file.readUInt32LE(24 + 2 * wordBytes)
  const entryBytes = file.readUInt16LE(34 + 3 * wordBytes)
  return Array.from({ length: file.readUInt16LE(36 + 3 * wordBytes) }, (_, index) => {
    const at = table + index * entryBytes
    const field = (words: number): number => file.readUInt32LE(at + 8 + words * wordBytes)
    return { type: file.readUInt32LE(at + 4), bytes: file.subarray(field(2), field(2) + field(3)), link: field(4) }
  })
}

function interpreterOf(file: Buffer, wordBytes: number): string | undefined {
  const table = file.readUInt32LE(24 + wordBytes)
  const entryBytes = file.readUInt16LE(30 + 3 * wordBytes)
  const segments = Array.from(
    { length: file.readUInt16LE(32 + 3 * wordBytes) },
    (_, index) => table + index * entryBytes,
  )
  const segment = segments.find(at => file.readUInt32LE(at) === PT_INTERP)
  return segment === undefined ? undefined : stringAt(file, file.readUInt32LE(segment + wordBytes))
}

function neededLibraries(dynamic: Buffer, wordBytes: number): number[] {
  const offsets = []
  for (let at = 0; at < dynamic.length; at += 2 * wordBytes)
    if (dynamic.readUInt32LE(at) === DT_NEEDED) offsets.push(dynamic.readUInt32LE(at + wordBytes))
  return offsets
}

/**
 * Returns the string table offsets of the needed symbol versions. The section is a linked list of libraries, each with
 * its own linked list of versions.
 */
function neededVersions(section: Buffer): number[] {
  const list = (at: number): number[] => {
    const next = section.readUInt32LE(at + 12)
    return next === 0 ? [at] : [at, ...list(at + next)]
  }
  return list(0)
    .flatMap(library => list(library + section.readUInt32LE(library + 8)))
    .map(version => section.readUInt32LE(version + 8))
}

const stringAt = (table: Buffer, offset: number): string => table.toString('latin1', offset, table.indexOf(0, offset))
