// Loads the daemon's bundle with the bytecode that the build has saved for it, which spares most of the parsing.
import { readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Script } from 'node:vm'
import { crc32 } from 'node:zlib'

/** Its text is one function of `require`, `module` and `import.meta`. */
const BUNDLE = 'fleetd-daemon.js'
const CACHE = 'fleetd-daemon.cache'
const CHECKSUM_BYTES = 4

/** V8 checks its own version and flags, but of the source only the length, and it would run damaged bytecode. */
const checksum = (source: Buffer, bytecode: Buffer): number => crc32(bytecode, crc32(source, crc32(process.arch)))

/** Runs the bundle in `directory`, and returns its exports. */
export function loadBundle(directory: string): unknown {
  const source = readFileSync(join(directory, BUNDLE))
  return run(directory, new Script(source.toString(), { filename: BUNDLE, cachedData: readCache(directory, source) }))
}

/** Runs the bundle in `directory`, and saves the bytecode of every function that this has called. */
export function saveCache(directory: string): void {
  const source = readFileSync(join(directory, BUNDLE))
  const script = new Script(source.toString(), { filename: BUNDLE })
  run(directory, script)
  const [header, bytecode] = [Buffer.alloc(CHECKSUM_BYTES), script.createCachedData()]
  header.writeUInt32BE(checksum(source, bytecode))
  writeFileSync(join(directory, CACHE), Buffer.concat([header, bytecode]))
}

function run(directory: string, script: Script): unknown {
  const [path, module] = [join(directory, BUNDLE), { exports: {} }]
  script.runInThisContext()(createRequire(path), module, { url: pathToFileURL(path).href, dirname: directory })
  return module.exports
}

function readCache(directory: string, source: Buffer): Buffer | undefined {
  try {
    const cache = readFileSync(join(directory, CACHE))
    const bytecode = cache.subarray(CHECKSUM_BYTES)
    return cache.readUInt32BE() === checksum(source, bytecode) ? bytecode : undefined
  } catch {
    // Without it the daemon only starts more slowly.
    return undefined
  }
}
