import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { build } from 'esbuild'
import { ROOT } from './project.ts'

/**
 * The package that stays outside the daemon's bundle, because it looks for its native module beside its package.json.
 */
const OUTSIDE = 'classic-level'

/** Debian's architectures, and the prebuilt native modules of each. Raspberry Pi OS's armhf Node is built for ARMv6. */
export const ARCHITECTURES = {
  amd64: ['linux-x64/classic-level.node'],
  arm64: ['linux-arm64/classic-level.armv8.node'],
  armhf: ['linux-arm/classic-level.armv6.node', 'linux-arm/classic-level.armv7.node'],
} as const
export type Architecture = keyof typeof ARCHITECTURES

const folder = resolve(ROOT, 'node_modules', OUTSIDE)
const { version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { version: string }

/** The only dependency of an installed fleetd, pinned to the version that was tested. */
export const outside: Readonly<Record<string, string>> = { [OUTSIDE]: version }

/**
 * Writes that package into `target`/node_modules: its JavaScript as one bundle, and one architecture's native modules.
 */
export async function writeNative(target: string, architecture: Architecture): Promise<void> {
  const into = join(target, 'node_modules', OUTSIDE)
  mkdirSync(into, { recursive: true })
  await build({
    bundle: true,
    platform: 'node',
    target: 'node20.19',
    format: 'cjs',
    legalComments: 'none',
    logLevel: 'warning',
    entryPoints: [join(folder, 'index.js')],
    outfile: join(into, 'index.js'),
  })
  writeFileSync(join(into, 'package.json'), `${JSON.stringify({ name: OUTSIDE, version, main: 'index.js' })}\n`)
  for (const name of ARCHITECTURES[architecture]) cpSync(prebuild(name), join(into, 'prebuilds', name))
}

/** The paths of an architecture's native modules in the checkout. */
export const prebuilds = (architecture: Architecture): string[] => ARCHITECTURES[architecture].map(prebuild)

const prebuild = (name: string): string => join(folder, 'prebuilds', name)
