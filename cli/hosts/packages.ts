import { open, readdir, readFile } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { printWarnings } from '../output/warnings.ts'
import { VERSION } from '../version.ts'
import {
  ARCHITECTURE_NAMES,
  chooseNode,
  compress,
  debianVersion,
  debOf,
  isArchitecture,
  ownRecipe,
  type Runtime,
  tarballOf,
} from './package/index.ts'
import type { Format, System } from './survey.ts'

/** A package for one host. */
export interface HostPackage {
  /** Undefined for a renamed file, which the host validates instead. */
  readonly version: string | undefined
  /** Reads or assembles the package. `title` names it in messages. */
  load(): Promise<{ readonly title: string; readonly bytes: Buffer }>
}

/** Returns the package for a host, or the error to report if the host needs one. */
export type PackageSource = (system: System) => HostPackage | FleetError

interface PackageFile {
  readonly path: string
  readonly format: Format
  /** `version` and `architecture` come from the file name. */
  readonly version: string | undefined
  readonly architecture: string | undefined
  readonly modifiedAt: number
}

const FILE_NAME = /^fleetd_([^_]+)_([a-z\d]+)\.(deb|tar\.gz)$/
const DEB_MAGIC = '!<arch>\ndebian-binary'
const GZIP_MAGIC = '\x1f\x8b'
const KINDS: Readonly<Record<Format, string>> = { deb: 'Debian package', tar: 'tarball' }

/**
 * With --package, hosts get only the `given` files. Otherwise they get a Debian package that lies ready, or else one
 * assembled from fleetctl's own files. Throws `bad-input` if a given file is no package.
 */
export async function packageSource(context: Context, given: readonly string[] | undefined): Promise<PackageSource> {
  const files = await (given === undefined ? findDebianPackages() : Promise.all(given.map(describe)))
  if (given !== undefined) printWarnings(context, shadowed(files))
  const assembled = assembler(context)
  return system => {
    const usable = files.filter(({ format }) => format === system.format)
    const found =
      usable.find(each => each.architecture === system.architecture) ??
      usable.find(each => each.architecture === undefined)
    if (found !== undefined)
      return { version: found.version, load: async () => ({ title: found.path, bytes: await readFile(found.path) }) }
    if (given === undefined) return assembled(system)
    return new FleetError(
      'not-found',
      `the host needs a ${KINDS[system.format]} for ${system.architecture}, and no given package (${given.join(', ')}) is one; add one with --package, or omit that flag`,
    )
  }
}

/** Chooses a Node once for each kind of host, and assembles a package once for each Node. */
function assembler(context: Context): PackageSource {
  const runtimes = new Map<string, Promise<Runtime>>()
  const packages = new Map<string, Promise<Buffer>>()
  const once = <T>(made: Map<string, T>, key: unknown[], make: () => T): T =>
    made.get(key.join()) ?? made.set(key.join(), make()).get(key.join())!
  return ({ architecture, format, versions }) => {
    if (!isArchitecture(architecture))
      return new FleetError(
        'refused',
        `the host is ${architecture}, and fleetd runs on ${ARCHITECTURE_NAMES.join(', ')}`,
      )
    const platform = { architecture, versions }
    return {
      version: format === 'deb' ? debianVersion(VERSION) : VERSION,
      async load() {
        const runtime = await once(runtimes, Object.values(platform), () => chooseNode(context, platform))
        const bytes = await once(packages, [format, architecture, runtime.version, ...runtime.elf.versions], () =>
          format === 'deb' ? debOf(ownRecipe(runtime)) : tarballOf(ownRecipe(runtime)).then(compress),
        )
        return { title: `fleetd ${VERSION} with Node ${runtime.version}`, bytes }
      },
    }
  }
}

/** Looks in the working directory and then in the checkout. Within a directory, the newest comes first. */
async function findDebianPackages(): Promise<PackageFile[]> {
  // fleetctl runs from dist/, so the checkout is the parent directory.
  const checkout = resolve(import.meta.dirname, '..')
  const places = ['.', 'packages', join(checkout, 'packages'), checkout]
  return (await Promise.all(places.map(debianPackagesIn))).flat()
}

async function debianPackagesIn(dir: string): Promise<PackageFile[]> {
  const names = (await readdir(dir).catch(() => [])).filter(name => FILE_NAME.exec(name)?.[3] === 'deb')
  const found = await Promise.all(names.map(name => describe(join(dir, name)).catch(() => [])))
  return found.flat().sort((a, b) => b.modifiedAt - a.modifiedAt)
}

async function describe(path: string): Promise<PackageFile> {
  try {
    const file = await open(path)
    try {
      const head = (await file.read(Buffer.alloc(DEB_MAGIC.length), 0, DEB_MAGIC.length, 0)).buffer.toString('latin1')
      if (head !== DEB_MAGIC && !head.startsWith(GZIP_MAGIC)) throw new Error('it is not a Debian package or a tarball')
      const [, version, architecture] = FILE_NAME.exec(basename(path)) ?? []
      const format = head === DEB_MAGIC ? 'deb' : 'tar'
      return { path, format, version, architecture, modifiedAt: (await file.stat()).mtimeMs }
    } finally {
      await file.close()
    }
  } catch (cause) {
    throw new FleetError('bad-input', `cannot use --package ${path}: ${(cause as Error).message}`, { cause })
  }
}

/** Returns a warning for each package that is ignored because an earlier one is for the same hosts. */
const shadowed = (all: readonly PackageFile[]): string[] =>
  all.flatMap(({ path, format, architecture }) => {
    const first = all.find(each => each.format === format && each.architecture === architecture)!
    return first.path === path
      ? []
      : [`--package ${path} is ignored, because ${first.path} was given first and applies to the same hosts`]
  })
