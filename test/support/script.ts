import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'

const ROOT = resolve(import.meta.dirname, '../..')
const built = new Set<string>()

/** Lets each module find files from its own place in the source, instead of from the bundle's. */
const sourceUrls: Plugin = {
  name: 'source-urls',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path))),
      loader: 'ts',
    })),
}

/**
 * Bundles a TypeScript script for a child process, and returns the bundle's path. Running the script through tsx
 * instead would take seconds at each start.
 */
export async function bundleScript(source: string): Promise<string> {
  const bundle = join(ROOT, 'node_modules/.cache/scripts', `${relative(ROOT, source)}.mjs`)
  if (built.has(bundle)) return bundle
  const { outputFiles } = await build({
    entryPoints: [source],
    bundle: true,
    platform: 'node',
    format: 'esm',
    // These load native modules from their own folders.
    external: ['classic-level', 'msgpackr-extract'],
    banner: {
      js: "import{createRequire as __createRequire}from'node:module';const require=__createRequire(import.meta.url);",
    },
    plugins: [sourceUrls],
    write: false,
  })
  mkdirSync(dirname(bundle), { recursive: true })
  // Replace the bundle atomically, because a concurrent test run may be about to execute it.
  writeFileSync(`${bundle}.${process.pid}`, outputFiles[0]!.contents)
  renameSync(`${bundle}.${process.pid}`, bundle)
  built.add(bundle)
  return bundle
}
