import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import satisfies from 'spdx-satisfies'
import { MANIFEST, ROOT } from './project.ts'

// Part of the lint: fails if a dependency has a licence that is not listed here. With --texts it prints the licence
// texts that the packages must include.

/** Licences allowed in shipped code. They require only that their text is included. */
const SHIPPED = [
  '0BSD',
  'Apache-2.0',
  'BSD-2-Clause',
  'BSD-3-Clause',
  'BlueOak-1.0.0',
  'CC0-1.0',
  'ISC',
  'MIT',
  'Unlicense',
]
/** Licences allowed for build and test tools too, which are neither shipped nor modified. */
const USED = [...SHIPPED, 'CC-BY-3.0', 'CC-BY-4.0', 'MPL-2.0']

export interface Part {
  /** The package's path, such as `node_modules/zod`. */
  readonly path: string
  readonly version: string
  /** The package's licence as an SPDX expression, or undefined if it declares none. */
  readonly licence: string | undefined
  /** Used only to build or test. */
  readonly dev: boolean
}

/**
 * The dependencies that are used only to build or test. All others are bundled into the programs. package.json lists
 * both kinds as dev dependencies, so that installing fleetd installs nothing else.
 */
const TOOLS = [
  '@biomejs/biome',
  '@seriousme/openapi-schema-validator',
  'ajv',
  'axe-core',
  'bencode',
  'dependency-cruiser',
  'esbuild',
  'express',
  'fast-check',
  'playwright-core',
  'spdx-satisfies',
  'standardwebhooks',
  'tsx',
  'typescript',
  'vitest',
]

interface Locked {
  readonly version: string
  readonly license?: string
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalDependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
}

/** Every package of package-lock.json. */
export function parts(): Part[] {
  const { packages } = JSON.parse(readFileSync(resolve(ROOT, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, Locked>
  }
  const bundled = Object.keys(MANIFEST.devDependencies).filter(
    name => !TOOLS.includes(name) && !name.startsWith('@types/'),
  )
  const shipped = closureOf(bundled, packages)
  return Object.entries(packages)
    .filter(([path]) => path !== '')
    .map(([path, { version, license }]) => ({ path, version, licence: license, dev: !shipped.has(path) }))
}

/** Returns the paths of the named packages and their transitive dependencies. */
function closureOf(names: readonly string[], packages: Readonly<Record<string, Locked>>): Set<string> {
  /** Resolves a package name as Node does, in the nearest node_modules directory that has it. */
  const find = (name: string, from: string): string[] => {
    const path = join(from, 'node_modules', name)
    if (path in packages) return [path]
    return from === '.' ? [] : find(name, dirname(from))
  }
  const found = new Set(names.flatMap(name => find(name, '.')))
  for (const path of found) {
    const { dependencies, optionalDependencies, peerDependencies } = packages[path]!
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }))
      for (const other of find(name, path)) found.add(other)
  }
  return found
}

/** One message for each dependency whose licence is not allowed. */
export function violations(of: readonly Part[]): string[] {
  return of.flatMap(({ path, version, licence, dev }) => {
    const name = `${path.replace(/^.*node_modules\//, '')} ${version}`
    if (licence === undefined) return [`${name} names no licence; look into it and use another package if it has none`]
    const allowed = dev ? USED : SHIPPED
    if (isAllowed(licence, allowed)) return []
    return [`${name} has the licence ${licence}, which is not in packaging/licences.ts (${dev ? 'USED' : 'SHIPPED'})`]
  })
}

function isAllowed(licence: string, allowed: readonly string[]): boolean {
  try {
    return satisfies(licence, [...allowed])
  } catch {
    // The licence is not a valid SPDX expression, as with "SEE LICENSE IN ...".
    return false
  }
}

/**
 * Returns the licence texts of all shipped dependencies. Packages with the same licence each get their own copy, since
 * each copy names its copyright holder.
 */
export function texts(): string {
  return parts()
    .filter(({ dev, path }) => !dev && existsSync(resolve(ROOT, path)))
    .map(({ path, version, licence }) => {
      const folder = resolve(ROOT, path)
      const file = readdirSync(folder).find(name => /^(licen[cs]e|copying)(?!.*\.js)/i.test(name))
      const text =
        file === undefined
          ? `${licence}; the package holds no text of it`
          : readFileSync(resolve(folder, file), 'utf8').trim()
      return `${path.replace(/^node_modules\//, '')} ${version} (${licence})\n\n${text}\n`
    })
    .join(`\n${'-'.repeat(78)}\n\n`)
}

if (import.meta.filename === process.argv[1]) {
  if (process.argv.includes('--texts')) process.stdout.write(texts())
  else {
    const found = violations(parts())
    for (const violation of found) process.stderr.write(`licences: ${violation}\n`)
    process.exitCode = found.length > 0 ? 1 : 0
  }
}
