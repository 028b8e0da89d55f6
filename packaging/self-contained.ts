import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { bundleNative } from '../build.mjs'
import { endOfLifeWarning } from './end-of-life.ts'
import { texts } from './licences.ts'
import { ARCHITECTURES, type Architecture } from './native.ts'
import { MANIFEST, OUT, ROOT, run } from './project.ts'
import type { Runtime } from './runtime.ts'

// Builds a relocatable directory that holds the programs and Node. The Debian package and the tarball both contain it.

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

/** Builds the programs into `directory`, and adds the native module and the Node binary of `runtime`, if given. */
export async function writePrograms(
  directory: string,
  version: string,
  architecture: Architecture,
  runtime: Runtime | undefined,
): Promise<void> {
  run(process.execPath, ['build.mjs', '--self-contained', directory, '--version', version])
  // Node learns from the package.json beside the bundles that they are ES modules.
  put(directory, 'package.json', `${JSON.stringify({ name: MANIFEST.name, version, type: 'module' })}\n`)
  await bundleNative(directory, ARCHITECTURES[architecture])
  if (runtime === undefined) return
  const warning = endOfLifeWarning(runtime.version, new Date())
  if (warning !== undefined) process.stderr.write(`warning: ${warning}\n`)
  copyFileSync(runtime.path, join(directory, 'node'))
  chmodSync(join(directory, 'node'), 0o755)
}

/** The licences of fleetd, of Node and of the bundled libraries. */
export function copyright(runtime: Runtime | undefined): string {
  const own = readFileSync(resolve(ROOT, 'LICENSE'), 'utf8')
  const node = runtime === undefined ? [] : [`Node.js ${runtime.version}\n\n${runtime.licence}`]
  const parts = [`fleetd (${MANIFEST.license})\n\n${own}`, ...node, texts()]
  return parts.join(`\n${'-'.repeat(78)}\n\n`)
}

export function put(tree: string, path: string, content: string | Buffer, mode = 0o644): void {
  mkdirSync(dirname(join(tree, path)), { recursive: true })
  writeFileSync(join(tree, path), content, { mode })
}

/** Gives `fill` a temporary directory, in which files are world-readable whatever the builder's umask is. */
export async function withTree<T>(fill: (tree: string) => Promise<T>): Promise<T> {
  const mask = process.umask(0o022)
  const tree = mkdtempSync(join(tmpdir(), 'fleetd-package-'))
  try {
    chmodSync(tree, 0o755)
    return await fill(tree)
  } finally {
    rmSync(tree, { recursive: true, force: true })
    process.umask(mask)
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
  if (architecture !== undefined && !Object.hasOwn(ARCHITECTURES, architecture))
    throw new Error(`unknown architecture ${architecture}; use one of ${Object.keys(ARCHITECTURES).join(', ')}`)
  const version = values.version?.replace(/^v/, '') ?? MANIFEST.version
  if (!/^\d+\.\d+\.\d+([-+][\da-z.+-]+)?$/i.test(version))
    throw new Error(`invalid version ${JSON.stringify(values.version)}; write it like 1.2.3 or 1.2.3-rc.1`)
  // Resolve paths against INIT_CWD, where the command was typed, because npm runs scripts in the checkout's root.
  const typed = (path: string): string => resolve(process.env.INIT_CWD ?? '.', path)
  return { version, architecture: architecture as Architecture | undefined, out: typed(out), node: node && typed(node) }
}
