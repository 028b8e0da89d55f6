import * as z from 'zod'
import { decode, encode, FleetError, sha256 } from '../../../protocol/index.ts'
import type { HandlerSpec } from './spec.ts'

/**
 * Selects one of a handler's two cursors: `news` for live events, or `history` for a requested replay of events from
 * before this node joined.
 */
type Track = 'news' | 'history'

/**
 * Each handler's position in the user event log. Stored on disk, so that a restart neither repeats nor skips events.
 */
export interface Cursors {
  /** Returns a handler's cursor, or undefined if the handler has not received an event yet. */
  get(spec: HandlerSpec, track?: Track): number | undefined
  /** Saves a handler's cursor durably. Throws `no-space` or `unavailable`. */
  set(spec: HandlerSpec, cursor: number, track?: Track): Promise<void>
  /**
   * Deletes the saved cursors of handlers not in `specs`, so that a handler that is added back later gets only new
   * events. Throws the same errors as `set`.
   */
  keep(specs: readonly HandlerSpec[]): Promise<void>
}

/** The part of DataDir that stores the cursors. */
export interface CursorStore {
  readFile(name: string): Promise<Uint8Array | undefined>
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
}

const FILE = 'handlers'
const MAX_FILE_BYTES = 64 * 1024
const schema = z.array(z.tuple([z.string(), z.number().int().min(0)]))

/** Loads the handlers' cursors from disk. Throws `corrupt` if the file is damaged. */
export async function openCursors(store: CursorStore): Promise<Cursors> {
  const bytes = await store.readFile(FILE)
  const cursors = new Map<string, number>(bytes === undefined ? [] : parse(bytes))
  return {
    get: (spec, track) => cursors.get(keyOf(spec, track)),
    async set(spec, cursor, track) {
      const key = keyOf(spec, track)
      const before = cursors.get(key)
      cursors.set(key, cursor)
      try {
        await store.writeDurably(FILE, encode([...cursors]))
      } catch (error) {
        // Restore the old cursor in memory. All cursors share one file, so another handler's write would otherwise save
        // the new one.
        if (before === undefined) cursors.delete(key)
        else cursors.set(key, before)
        throw error
      }
    },
    async keep(specs) {
      const kept = new Set(specs.flatMap(spec => [keyOf(spec), keyOf(spec, 'history')]))
      const before = cursors.size
      for (const key of cursors.keys()) if (!kept.has(key)) cursors.delete(key)
      if (cursors.size < before) await store.writeDurably(FILE, encode([...cursors]))
    },
  }
}

/**
 * Returns the key under which a handler's cursor is stored: a hash of the handler's text. Editing a handler changes its
 * key, so the edited handler gets only new events.
 */
const keyOf = (spec: HandlerSpec, track: Track = 'news'): string =>
  sha256(Buffer.from(spec.text)) + (track === 'news' ? '' : `:${track}`)

function parse(bytes: Uint8Array): [string, number][] {
  try {
    return schema.parse(decode(bytes, MAX_FILE_BYTES))
  } catch (error) {
    throw new FleetError(
      'corrupt',
      `state/${FILE}, which records each event handler's position in the event log, is damaged; delete it, and handlers will resume with the next user event`,
      { cause: error },
    )
  }
}
