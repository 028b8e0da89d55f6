import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, 'corpus')
/** The size limit for a corpus input stored in the repository. Larger worst cases come from a target's `seeds`. */
const MAX_BYTES = 4 * 1024
const FINDING = 'found-'

/** Loads a target's corpus: one file per input, named after its hash. */
export function loadCorpus(target: string): Uint8Array[] {
  const folder = join(ROOT, target)
  return names(folder).map(name => Uint8Array.from(readFileSync(join(folder, name))))
}

/** Replaces a target's corpus, but keeps the inputs that have caused failures. */
export function saveCorpus(target: string, inputs: readonly Uint8Array[]): void {
  const folder = join(ROOT, target)
  for (const name of names(folder)) if (!name.startsWith(FINDING)) rmSync(join(folder, name))
  for (const input of inputs) if (input.byteLength <= MAX_BYTES) save(folder, '', input)
}

/** Stores a failing input permanently, whatever its size, and returns its path. */
export const saveFinding = (target: string, input: Uint8Array): string => save(join(ROOT, target), FINDING, input)

const names = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder).sort() : [])

function save(folder: string, prefix: string, input: Uint8Array): string {
  mkdirSync(folder, { recursive: true })
  const file = join(folder, prefix + createHash('sha256').update(input).digest('hex').slice(0, 16))
  writeFileSync(file, input)
  return file
}
