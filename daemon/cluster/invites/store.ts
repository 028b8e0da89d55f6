import type { Logger } from 'pino'
import * as z from 'zod'
import {
  check,
  decode,
  encode,
  fields,
  INVITE_FACT_KINDS,
  type InviteFact,
  LIMITS,
  toFleetError,
} from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { Files } from '../../base/state/files.ts'

const FILE = 'invites'
const SAVE_RETRY_MS = 10_000

/** A statement about an invite as it is stored and sent, not verified yet. */
export const itemSchema = z.tuple([z.enum(INVITE_FACT_KINDS), fields.bytes(LIMITS.inviteRevocation)])
export type Item = z.infer<typeof itemSchema>

export const toItem = ({ kind, statement }: InviteFact): Item => [kind, statement.bytes]

export type InviteFiles = Pick<Files, 'readFile' | 'writeDurably'>

/** Passes each stored statement to `restore`. A damaged file is not fatal, because every peer has the statements. */
export async function loadItems(files: InviteFiles, restore: (item: Item) => boolean, log: Logger): Promise<void> {
  let cause = 'it is damaged'
  try {
    const stored = await files.readFile(FILE)
    if (stored === undefined) return
    const items = check(z.array(itemSchema), decode(stored, Number.MAX_SAFE_INTEGER))
    if (items.success && !items.data.map(restore).includes(false)) return
  } catch (error) {
    cause = toFleetError(error).message
  }
  log.warn(`failed to load some invites from state/${FILE}: ${cause}; fetching the list of invites again from peers`)
}

/**
 * Returns a function that saves `items()`, retrying on failure. Calls during a write are merged into one more write.
 */
export function createSaver(files: InviteFiles, items: () => readonly Item[], log: Logger): () => Promise<void> {
  const inTurn = createSerialQueue()
  let queued: Promise<void> | undefined
  let retry: NodeJS.Timeout | undefined
  const save = (): Promise<void> => {
    if (queued !== undefined) return queued
    queued = inTurn(() => {
      queued = undefined
      clearTimeout(retry)
      return files.writeDurably(FILE, encode(items()))
    })
    queued.catch(error => {
      log.warn({ err: error }, 'failed to save the list of invites; retrying')
      retry = setTimeout(save, SAVE_RETRY_MS).unref()
    })
    return queued
  }
  return save
}
