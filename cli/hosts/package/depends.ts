import type { Elf } from './elf.ts'

// Derives a Debian package's library dependencies from its binaries.

/** The shared libraries that a packaged binary may load, keyed by the Debian package that provides them. */
const PACKAGES: Readonly<Record<string, RegExp>> = {
  libc6: /^(lib(c|m|dl|rt|pthread|util)\.so\.\d|ld-linux.*)$/,
  'libstdc++6': /^libstdc\+\+\.so\.6$/,
  'libgcc-s1': /^libgcc_s\.so\.1$/,
  libatomic1: /^libatomic\.so\.1$/,
}

/**
 * The first libstdc++6 release that provides each symbol version. Release 5.2 also provides all older symbol versions.
 */
const LIBSTDCXX: readonly (readonly [symbol: string, release: string])[] = [
  ['GLIBCXX_3.4.21', '5.2'],
  ['GLIBCXX_3.4.22', '6'],
  ['GLIBCXX_3.4.25', '8'],
  ['GLIBCXX_3.4.28', '10.2'],
  ['GLIBCXX_3.4.29', '11'],
  ['GLIBCXX_3.4.30', '12'],
  ['GLIBCXX_3.4.32', '13.2'],
  ['GLIBCXX_3.4.33', '14'],
  ['GLIBCXX_3.4.34', '15'],
  ['CXXABI_1.3.9', '5.2'],
  ['CXXABI_1.3.10', '6'],
  ['CXXABI_1.3.12', '10.2'],
  ['CXXABI_1.3.13', '11'],
  ['CXXABI_1.3.14', '13'],
  ['CXXABI_1.3.15', '14'],
]

/** Orders versions by their numbers, so that 2.9 comes before 2.28. */
export const compareVersions: (a: string, b: string) => number = new Intl.Collator('en', { numeric: true }).compare

/** The libraries of a binary that are not part of the C and C++ runtime, and its loader if that is not glibc's. */
export const foreignLibraries = ({ libraries, interpreter }: Elf): string[] => [
  ...libraries.filter(library => !Object.values(PACKAGES).some(pattern => pattern.test(library))),
  ...(interpreter === undefined || /^\/lib(64)?\/ld-linux[^/]*$/.test(interpreter) ? [] : [interpreter]),
]

/** Entries for `Depends`, such as `libc6 (>= 2.28)`. */
export function libraryDepends(binaries: readonly Elf[]): string[] {
  const libraries = binaries.flatMap(binary => binary.libraries)
  const versions = binaries.flatMap(binary => binary.versions)
  const needed: Readonly<Record<string, string[]>> = {
    libc6: versions.flatMap(version => /^GLIBC_([\d.]+)$/.exec(version)?.[1] ?? []),
    'libstdc++6': versions.filter(version => /^(GLIBCXX|CXXABI)_\d/.test(version)).map(libstdcxxWith),
  }
  return Object.entries(PACKAGES)
    .filter(([, pattern]) => libraries.some(library => pattern.test(library)))
    .map(([name]) => {
      const oldest = needed[name]?.toSorted(compareVersions).at(-1)
      return oldest === undefined ? name : `${name} (>= ${oldest})`
    })
}

function libstdcxxWith(version: string): string {
  const family = version.slice(0, version.indexOf('_'))
  const row = LIBSTDCXX.find(([symbol]) => symbol.startsWith(family) && compareVersions(symbol, version) >= 0)
  if (row === undefined) throw new Error(`no libstdc++6 is known to have ${version}; use an official build of Node`)
  return row[1]
}
