import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { FleetError, parseJson, sha256 } from '../../../../protocol/index.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { APP_DATA, readIfThere, writeDurably } from '../../../base/state/index.ts'
import { isAccountId } from './accounts.ts'

/**
 * The ids for `user: auto`. They are far above the accounts that useradd makes, below systemd's dynamic users, and
 * within the 65,536 ids that a user namespace usually maps.
 */
const IDS = { first: 50_000, count: 10_000 }
const RECORD_FILE = 'app-users.json'
const recordSchema = z.record(z.string(), z.int().min(IDS.first))

/**
 * Gives each app an id of its own, to use as both uid and gid. No account is created, because the systemd unit makes
 * /etc read-only. An id is never reused, since an app may have left files outside its data directory.
 */
export interface OwnUsers {
  /** Returns the app's id, or the id that `claim` would give it. Changes nothing. */
  find(app: string): Promise<number>
  /** Returns the app's id once it is recorded on disk. */
  claim(app: string): Promise<number>
  /** Maps each app with a data directory, deployed or not, to the uid that owns the directory. */
  dataOwners(): Promise<Map<string, number>>
}

export function createOwnUsers(dataDir: string, isTaken = isAccountId): OwnUsers {
  const file = join(dataDir, RECORD_FILE)
  const inTurn = createSerialQueue()

  async function dataOwners(): Promise<Map<string, number>> {
    const owners = new Map<string, number>()
    for (const app of await readdir(join(dataDir, APP_DATA)).catch(() => [])) {
      const info = await stat(join(dataDir, APP_DATA, app)).catch(() => undefined)
      // A name with a leading dot is the daemon's own.
      if (info !== undefined && !app.startsWith('.')) owners.set(app, info.uid)
    }
    return owners
  }

  /** Searches from a hash of the name, so that an app usually has the same id on every host, and after a lost record. */
  async function unusedId(app: string, recorded: ReadonlyMap<string, number>): Promise<number> {
    const others = [...recorded, ...(await dataOwners())].filter(([name]) => name !== app)
    const used = new Set(others.map(([, id]) => id))
    const start = Number.parseInt(sha256(Buffer.from(app)).slice(0, 8), 16)
    for (let step = 0; step < IDS.count; step++) {
      const id = IDS.first + ((start + step) % IDS.count)
      if (!used.has(id) && !(await isTaken(id))) return id
    }
    throw new FleetError(
      'refused',
      `cannot give ${app} a user of its own: all ${IDS.count} ids from ${IDS.first} are in use on this host; set "user" to an account`,
    )
  }

  return {
    dataOwners,
    async find(app) {
      const recorded = await readRecord(file)
      return recorded.get(app) ?? unusedId(app, recorded)
    },
    claim: app =>
      inTurn(async () => {
        const recorded = await readRecord(file)
        const known = recorded.get(app)
        if (known !== undefined) return known
        const id = await unusedId(app, recorded)
        await writeDurably(file, `${JSON.stringify(Object.fromEntries(recorded.set(app, id)), null, 2)}\n`)
        return id
      }),
  }
}

/** A missing or damaged record counts as empty. The owners of the data directories then keep the apps apart. */
async function readRecord(file: string): Promise<Map<string, number>> {
  const bytes = await readIfThere(file)
  return new Map(Object.entries(recordSchema.safeParse(parseJson(String(bytes ?? '{}'))).data ?? {}))
}
