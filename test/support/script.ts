import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { buildSync } from 'esbuild'

const ROOT = resolve(import.meta.dirname, '../..')
const built = new Set<string>()

/**
 * Bundles a TypeScript script for a child process, and returns the bundle's path. Running the script through tsx
 * instead would take seconds at each start.
 */
export function bundleScript(source: string): string {
  const bundle = join(ROOT, 'node_modules/.cache/scripts', `${relative(ROOT, source)}.mjs`)
  if (built.has(bundle)) return bundle
  const { outputFiles } = buildSync({
    entryPoints: [source],
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    write: false,
  })
  mkdirSync(dirname(bundle), { recursive: true })
  // Replace the bundle atomically, because a concurrent test run may be about to execute it.
  writeFileSync(`${bundle}.${process.pid}`, outputFiles[0]!.contents)
  renameSync(`${bundle}.${process.pid}`, bundle)
  built.add(bundle)
  return bundle
}
