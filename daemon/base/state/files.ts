import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FleetError, sha256 } from '../../../protocol/index.ts'
import { diskError } from './disk-error.ts'
import { syncDirectory, TEMPORARY_SUFFIX, writeDurably } from './durable.ts'

/**
 * Small named values (`fleet`, `ledger/web`), each in its own checksummed file. Writes resolve once they are synced to
 * disk, and writes to one name run in the order of the calls.
 */
export interface Files {
  /** Undefined if the file does not exist. Throws `corrupt` if its checksum does not match. */
  readFile(name: string): Promise<Uint8Array | undefined>
  /** Throws `no-space`, with the old content intact. */
  writeDurably(name: string, bytes: Uint8Array): Promise<void>
  remove(name: string): Promise<void>
  /** The sorted names in a folder such as `ledger`, without the folder. Pass '' for the top level. */
  names(folder: string): Promise<string[]>
  /** Waits for pending writes and refuses later ones. Idempotent. */
  close(): Promise<void>
}

const PART = '[A-Za-z0-9][A-Za-z0-9._-]*'
const NAME = new RegExp(`^(?:${PART}/)?${PART}$`)
const MAGIC = 'fleetd '
const HEADER = MAGIC.length + 64 + 1

/** Creates the folders if needed, and removes temporary files that a crash left behind. */
export async function openFiles(root: string, folders: readonly string[]): Promise<Files> {
  const pending = new Map<string, Promise<void>>()
  let closed = false

  for (const folder of [root, ...folders.map(name => join(root, name))]) {
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      for (const name of await readdir(folder)) if (name.endsWith(TEMPORARY_SUFFIX)) await rm(join(folder, name))
      await syncDirectory(dirname(folder))
    } catch (error) {
      throw diskError(error, folder)
    }
  }

  const pathOf = (name: string): string => {
    if (!NAME.test(name)) throw new FleetError('internal', `invalid state file name: ${name}`)
    return join(root, name)
  }

  const serialized = (name: string, change: (path: string) => Promise<void>): Promise<void> => {
    const path = pathOf(name)
    if (closed) return Promise.reject(new FleetError('unavailable', `cannot write ${path}: the daemon is stopping`))
    const mine = (pending.get(name) ?? Promise.resolve()).catch(() => undefined).then(() => change(path))
    pending.set(name, mine)
    const done = (): void => {
      if (pending.get(name) === mine) pending.delete(name)
    }
    mine.then(done, done)
    return mine
  }

  return {
    async readFile(name) {
      const path = pathOf(name)
      const content = await readFile(path).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return undefined
        throw diskError(error, path)
      })
      return content === undefined ? undefined : unseal(name, path, content)
    },
    writeDurably: (name, bytes) => serialized(name, path => writeDurably(path, seal(name, bytes))),
    remove: name =>
      serialized(name, async path => {
        try {
          await rm(path, { force: true })
          await syncDirectory(dirname(path))
        } catch (error) {
          throw diskError(error, path)
        }
      }),
    async names(folder) {
      const found = await readdir(join(root, folder)).catch((error: unknown) => {
        throw diskError(error, join(root, folder))
      })
      return found.filter(name => !name.endsWith(TEMPORARY_SUFFIX)).sort()
    },
    async close() {
      closed = true
      await Promise.allSettled(pending.values())
    },
  }
}

// The checksum covers the name, so a file copied to another name fails the check. So does `Web` read as `web` on a
// case-insensitive file system.
const checksum = (name: string, bytes: Uint8Array): string => sha256(Buffer.from(`${name}\0`), bytes)

function seal(name: string, bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.from(`${MAGIC}${checksum(name, bytes)}\n`), bytes])
}

function unseal(name: string, path: string, content: Buffer): Uint8Array {
  const bytes = Uint8Array.from(content.subarray(HEADER))
  const expected = `${MAGIC}${checksum(name, bytes)}\n`
  if (content.subarray(0, HEADER).toString('latin1') !== expected) throw damagedFileError(name, path)
  return bytes
}

/** The error for a damaged state file, with the remedy for that kind of file. */
export function damagedFileError(name: string, path: string): FleetError {
  return new FleetError('corrupt', `${path} is damaged: its content differs from what was written; ${remedy(name)}`, {
    detail: { file: path },
  })
}

function remedy(name: string): string {
  const [store, item = ''] = name.split('/')
  switch (store) {
    case 'peers':
      return 'delete it: the node finds its peers again through --join or mDNS'
    case 'documents':
      return 'delete it: other members will send the document again'
    case 'handlers':
      return 'delete it: event handlers will resume with the next user event'
    case 'intent':
      return `check what layer ${item} runs, then delete it: the node releases any permit that it holds at the next start`
    default:
      return NEW_IDENTITY_REMEDY
  }
}

/** The only remedy for a node that may have forgotten a Paxos promise. */
export const NEW_IDENTITY_REMEDY =
  'this node cannot keep its identity: revoke it (fleetctl revoke), empty the whole data directory and join it again'
