import { copyFile, lstat, mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type { Logger } from 'pino'
import { type DamagedFile, millis } from '../../../protocol/index.ts'
import { consequenceOf } from './consequences.ts'

export const DAMAGED = 'damaged'
/**
 * Retention limits for `damaged/`. The oldest entries are deleted first. If a file is too large, only its name is kept.
 */
const KEPT = { entries: 128, bytes: 64 * 1024 * 1024, ms: 7 * 86_400_000 }
const ENTRY = /^(\d{1,15})-(damaged|missing)-(restored|lost)-(.+)$/

type Problem = DamagedFile['problem']

/** Records damaged or missing files, in the log and in `damaged/`. Its methods never reject. */
export interface DamageLog {
  /** Moves a damaged file to `damaged/` for inspection. With `leave`, the original also stays in place. */
  setAside(path: string, options?: { readonly restored?: boolean; readonly leave?: boolean }): Promise<void>
  /** Records a missing or damaged file without saving a copy of it. */
  note(path: string, problem: Problem, options?: { readonly restored?: boolean }): Promise<void>
  /** Whether an unrecoverable file has been found under `prefix` (relative to the data directory) since startup. */
  hasLost(prefix: string): boolean
  /** Lists recently damaged or missing files, once each. Deleting `damaged/` clears the list. */
  list(): Promise<DamagedFile[]>
}

interface Entry {
  readonly name: string
  readonly at: number
  readonly problem: Problem
  readonly restored: boolean
  readonly file: string
}

export function createDamageLog(root: string, log: Pick<Logger, 'error'> | undefined): DamageLog {
  const folder = join(root, DAMAGED)
  const lost = new Set<string>()
  const logged = new Set<string>()
  /** The entries that could not be written to `damaged/`, keyed by file. */
  const unsaved = new Map<string, Entry>()

  async function record(path: string, problem: Problem, restored: boolean, keep?: (to: string) => Promise<void>) {
    const file = relative(root, path)
    const at = Date.now()
    const name = `${at}-${problem}-${restored ? 'restored' : 'lost'}-${file.replaceAll('/', '+')}`
    if (!restored) lost.add(file)
    if (!logged.has(file))
      log?.error({ event: 'damage', file, problem }, `${path} was ${problem}: ${consequenceOf(file, restored)}`)
    if (logged.add(file).size > KEPT.entries) logged.clear()
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      await (keep ?? writeName)(join(folder, name)).catch(() => writeName(join(folder, name)))
      await prune(folder, name)
    } catch {
      if (unsaved.size < KEPT.entries) unsaved.set(file, { name, at, problem, restored, file })
    }
  }

  return {
    async setAside(path, { restored = false, leave = false } = {}) {
      await record(path, 'damaged', restored, async to => {
        if ((await lstat(path)).size > KEPT.bytes) await writeName(to)
        else await (leave ? copyFile : rename)(path, to)
      })
      if (!leave) await rm(path, { force: true, recursive: true }).catch(() => undefined)
    },
    note: (path, problem, { restored = false } = {}) => record(path, problem, restored),
    hasLost: prefix => [...lost].some(file => file.startsWith(prefix)),
    async list() {
      const recent = [...(await entriesOf(folder)), ...unsaved.values()].filter(({ at }) => Date.now() - at < KEPT.ms)
      return [...new Map(recent.map(entry => [entry.file, entry])).values()].map(({ file, at, problem, restored }) => ({
        file,
        problem,
        restored,
        at: millis(at),
        consequence: consequenceOf(file, restored),
      }))
    },
  }
}

const writeName = (path: string): Promise<void> => writeFile(path, '', { mode: 0o600 })

/** Lists the entries in `damaged/`, oldest first. */
async function entriesOf(folder: string): Promise<Entry[]> {
  const entries: Entry[] = []
  for (const name of await readdir(folder).catch(() => [])) {
    const [, at, problem, outcome, file] = ENTRY.exec(name) ?? []
    if (file === undefined) continue
    const restored = outcome === 'restored'
    entries.push({ name, at: Number(at), problem: problem as Problem, restored, file: file.replaceAll('+', '/') })
  }
  return entries.sort((a, b) => a.at - b.at)
}

/** Deletes entries beyond the retention limits. `newest` is always kept, in case the clock was set back. */
async function prune(folder: string, newest: string): Promise<void> {
  const others = (await entriesOf(folder)).filter(({ name }) => name !== newest).reverse()
  let bytes = (await lstat(join(folder, newest))).size
  for (const [index, { name, at }] of others.entries()) {
    bytes += (await lstat(join(folder, name))).size
    if (index + 1 >= KEPT.entries || bytes > KEPT.bytes || Date.now() - at >= KEPT.ms)
      await rm(join(folder, name), { force: true, recursive: true })
  }
}
