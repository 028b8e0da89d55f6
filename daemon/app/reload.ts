import type { Logger } from 'pino'
import { toFleetError } from '../../protocol/index.ts'
import { createSerialQueue } from '../base/serial-queue.ts'
import { type Config, changesBetween } from '../config/index.ts'

export interface ReloadInit {
  /** The configuration that the daemon was started with. */
  readonly running: Config
  /** Reads files, variables and flags again. Throws `bad-input` if they are invalid. */
  load(): Promise<Config>
  /** Applies the configuration, or throws and changes nothing. */
  apply(next: Config): void
  /** Tells systemd that a reload began and ended, whether or not it succeeded (sd_notify(3)). */
  readonly notify: { began(): Promise<unknown>; ended(): Promise<unknown> }
  readonly log: Logger
}

/**
 * The SIGHUP handler. It applies the reloadable settings, and logs what changed and what needs a restart. An invalid
 * configuration changes nothing. Reloads run one at a time and never reject.
 */
export function createReload({ running, load, apply, notify, log }: ReloadInit): () => Promise<void> {
  const enqueue = createSerialQueue()
  let current = running
  const reload = async (): Promise<void> => {
    try {
      const next = await load()
      const changes = changesBetween(current, next, running)
      apply(next)
      current = next
      log.info(
        changes,
        `configuration reloaded; changed: ${list(changes.now)}; needs a restart: ${list(changes.atRestart)}`,
      )
    } catch (error) {
      log.error(
        `the configuration was not reloaded, so the previous one remains in effect: ${toFleetError(error).message}`,
      )
    }
  }
  return () =>
    enqueue(async () => {
      await notify.began()
      await reload()
      await notify.ended()
    })
}

const list = (names: readonly string[]): string => (names.length === 0 ? 'nothing' : names.join(', '))
