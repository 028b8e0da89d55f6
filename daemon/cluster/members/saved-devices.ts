// Keeps the signed statements about intermittent members on disk, so that a restarted host still lists offline devices.
import type { Logger } from 'pino'
import { type DeviceSnapshot, decodeGossip, type VerifiedStatement } from '../../../membership/index.ts'
import type { Millis } from '../../../protocol/index.ts'
import type { Stores } from '../../base/state/index.ts'
import { mapInTurns } from '../../base/turns.ts'
import type { Verifier } from './verifier.ts'

/** The delay before a change is saved grows with the file, which limits writes to about 1 KB a second. */
const DELAY_PER_STATEMENT_MS = 500
/** An unchanged list is saved this often, to extend its expiry. */
const REFRESH_MS = 3_600_000

export interface SavedDevicesInit {
  readonly store: Pick<Stores, 'devices'>
  readonly now: () => Millis
  readonly log: Logger
}

export interface SavedDevices {
  /** The statements from the previous run that are still valid. */
  readonly restored: readonly VerifiedStatement[]
  readonly validForMs: number
  /** Schedules a save. */
  changed(): void
  /** Starts a last save. Closing the data directory waits for it. */
  stop(): void
}

export async function openSavedDevices(
  { store, now, log }: SavedDevicesInit,
  open: Verifier['open'],
  snapshot: () => DeviceSnapshot,
): Promise<SavedDevices> {
  const saved = await store.devices.load()
  const unexpired = saved !== undefined && now() - saved.savedAt < saved.validForMs ? saved.messages : []
  const verified = await mapInTurns(unexpired, message => open(...decodeGossip(message)))
  let count = saved?.messages.length ?? 0
  let pending: NodeJS.Timeout | undefined

  function save(): void {
    clearTimeout(pending)
    pending = undefined
    const { messages, validForMs } = snapshot()
    if (messages.length === 0 && count === 0) return
    count = messages.length
    store.devices
      .save({ savedAt: now(), validForMs: Math.min(validForMs, Number.MAX_SAFE_INTEGER), messages })
      .catch(error => log.error({ err: error }, 'failed to save the list of intermittent members'))
  }
  const refresh = setInterval(save, REFRESH_MS).unref()

  return {
    restored: verified.filter(each => each !== undefined),
    validForMs: saved?.validForMs ?? 0,
    changed() {
      pending ??= setTimeout(save, (count + 1) * DELAY_PER_STATEMENT_MS).unref()
    },
    stop() {
      clearInterval(refresh)
      save()
    },
  }
}
