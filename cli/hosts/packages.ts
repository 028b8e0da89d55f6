import { open, readdir } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { FleetError } from '../../protocol/errors.ts'

export interface DebianPackage {
  readonly path: string
  readonly bytes: number
  /**
   * `version` and `architecture` come from the file name. For a renamed file they are undefined, and the target host
   * validates the package instead.
   */
  readonly version: string | undefined
  readonly architecture: string | undefined
  readonly modifiedAt: number
}

const FILE_NAME = /^fleetd_([^_]+)_([a-z\d]+)\.deb$/
const MAGIC = '!<arch>\ndebian-binary'

/** Inspects the files given with --package. Throws `bad-input` if any is not a Debian package. */
export const givenPackages = (files: readonly string[]): Promise<DebianPackage[]> => Promise.all(files.map(describe))

/** Finds packages in the working directory and then in the checkout. Within a directory, the newest comes first. */
export async function findPackages(): Promise<DebianPackage[]> {
  // fleetctl runs from dist/, so the checkout is the parent directory.
  const checkout = resolve(import.meta.dirname, '..')
  const places = ['.', 'packages', join(checkout, 'packages'), checkout]
  return (await Promise.all(places.map(packagesIn))).flat()
}

async function packagesIn(dir: string): Promise<DebianPackage[]> {
  const names = (await readdir(dir).catch(() => [])).filter(name => FILE_NAME.test(name))
  const found = await Promise.all(names.map(name => describe(join(dir, name)).catch(() => [])))
  return found.flat().sort((a, b) => b.modifiedAt - a.modifiedAt)
}

async function describe(path: string): Promise<DebianPackage> {
  try {
    const file = await open(path)
    try {
      const { buffer } = await file.read(Buffer.alloc(MAGIC.length), 0, MAGIC.length, 0)
      if (buffer.toString('latin1') !== MAGIC) throw new Error('it is not a Debian package')
      const { size, mtimeMs } = await file.stat()
      const [, version, architecture] = FILE_NAME.exec(basename(path)) ?? []
      return { path, bytes: size, version, architecture, modifiedAt: mtimeMs }
    } finally {
      await file.close()
    }
  } catch (cause) {
    throw new FleetError('bad-input', `cannot use --package ${path}: ${(cause as Error).message}`, { cause })
  }
}

export const packageFor = (all: readonly DebianPackage[], architecture: string): DebianPackage | undefined =>
  all.find(each => each.architecture === architecture) ?? all.find(each => each.architecture === undefined)

/** Returns a warning for each package that is ignored because an earlier package has the same architecture. */
export const shadowedPackages = (all: readonly DebianPackage[]): string[] =>
  all.flatMap(({ path, architecture }) => {
    const first = all.find(each => each.architecture === architecture)!
    return first.path === path
      ? []
      : [`--package ${path} is ignored, because ${first.path} was given first and applies to the same hosts`]
  })

export function noPackage(architecture: string, given: readonly string[] | undefined): FleetError {
  const cause =
    given === undefined
      ? `found no fleetd_*_${architecture}.deb in the current directory, ./packages or the checkout`
      : `the host is ${architecture}, and no given package (${given.join(', ')}) is for that architecture`
  return new FleetError(
    'not-found',
    `${cause}; build a package in the fleetd source tree with "npm run package:deb -- --node FILE", where FILE is bin/node of a Node release for ${architecture}, and pass it with --package`,
  )
}
