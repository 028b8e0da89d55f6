import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import {
  ARCHITECTURE_NAMES,
  type Architecture,
  endOfLifeNotice,
  isArchitecture,
  type Recipe,
  type Runtime,
  readRuntime,
} from '../cli/hosts/package/index.ts'
import { writeDocuments } from './documents.ts'
import { MANIFEST, OUT, sourceDate } from './project.ts'
import { buildInputs } from './sbom.ts'

// What the commands for the Debian package and the tarball share. cli/hosts/package decides what the packages hold.

export interface PackageOptions {
  /** The version that the programs report, in the format used by package.json. */
  readonly version: string
  /** The target architecture. Defaults to the architecture of the Node binary. */
  readonly architecture?: Architecture | undefined
  /** The output directory. */
  readonly out: string
  /** The Node binary to include; by default the one that runs the build. */
  readonly node?: string | undefined
}

/** Reads the Node to include. Warns if that lacks its licence, without which the package may not be distributed. */
export function runtimeAt(node: string, architecture: Architecture | undefined): Runtime {
  const remedy = `unpack a current LTS release for Linux${architecture ? ` on ${architecture}` : ''} from nodejs.org and pass --node DIRECTORY/bin/node`
  try {
    const runtime = readRuntime(node, architecture)
    if (runtime.licence === undefined)
      process.stderr.write(`warning: the licence of ${node} is not in ../LICENSE; to pass the package on, ${remedy}\n`)
    const notice = endOfLifeNotice(runtime.version, new Date())
    if (notice !== undefined) process.stderr.write(`warning: ${notice}; ${remedy}\n`)
    return runtime
  } catch (cause) {
    throw new Error(`cannot package ${node}: ${(cause as Error).message}; ${remedy}`, { cause })
  }
}

/** Builds the programs, writes what `assemble` makes of them to the file `name` in `out`, and returns its path. */
export async function writePackage(
  out: string,
  name: string,
  recipe: Omit<Recipe, 'build' | 'date'>,
  assemble: (recipe: Recipe) => Promise<Buffer>,
): Promise<string> {
  const build = mkdtempSync(join(tmpdir(), 'fleetd-package-'))
  try {
    const inputs = buildInputs('--out', build, '--version', recipe.version)
    writeDocuments(build, inputs)
    mkdirSync(out, { recursive: true })
    writeFileSync(resolve(out, name), await assemble({ ...recipe, build, date: new Date(Number(sourceDate()) * 1000) }))
    return resolve(out, name)
  } finally {
    rmSync(build, { recursive: true, force: true })
  }
}

/** Builds a package with the command-line options, and prints its path or the error. */
export async function packageCommand(make: (options: PackageOptions) => Promise<string>): Promise<void> {
  try {
    process.stdout.write(`${await make(parseOptions())}\n`)
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n`)
    process.exitCode = 1
  }
}

function parseOptions(): PackageOptions {
  const text = { type: 'string' } as const
  const { values } = parseArgs({ options: { architecture: text, node: text, out: text, version: text } })
  const { architecture, node, out = OUT } = values
  if (architecture !== undefined && !isArchitecture(architecture))
    throw new Error(`unknown architecture ${architecture}; use one of ${ARCHITECTURE_NAMES.join(', ')}`)
  const version = values.version?.replace(/^v/, '') ?? MANIFEST.version
  if (!/^\d+\.\d+\.\d+([-+][\da-z.+-]+)?$/i.test(version))
    throw new Error(`invalid version ${JSON.stringify(values.version)}; write it like 1.2.3 or 1.2.3-rc.1`)
  // Resolve paths against INIT_CWD, where the command was typed, because npm runs scripts in the checkout's root.
  const typed = (path: string): string => resolve(process.env.INIT_CWD ?? '.', path)
  return { version, architecture, out: typed(out), node: node && typed(node) }
}
