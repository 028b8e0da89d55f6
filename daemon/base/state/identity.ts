import { existsSync } from 'node:fs'
import { stat, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { decode, encode, FleetError, generateKeyPair, type KeyPair, keyPairFromSeed } from '../../../protocol/index.ts'
import { exclusively } from '../serial-queue.ts'
import type { DamageLog } from './damage.ts'
import { readIfThere, writeDurably } from './durable.ts'
import type { Files } from './files.ts'
import { FOLDERS } from './stores.ts'

/** The format version of a newly created data directory. */
export const FORMAT = 1
/**
 * The format that makes a release of fleetd, and all before it, refuse to open a directory with state that they would
 * ignore. The layout is the same as in format 1.
 */
const REFUSED_BY = { '0.2': 2, '0.3': 3 } as const
const NEWEST_FORMAT = REFUSED_BY['0.3']

export type OldRelease = keyof typeof REFUSED_BY

export function forbidDowngrade(path: string, release: OldRelease): Promise<void> {
  const file = join(path, 'format')
  const format = REFUSED_BY[release]
  return exclusively(file, async () => {
    if (((await readFormat(path)) ?? FORMAT) < format) await writeDurably(file, `${format}\n`)
  })
}

/**
 * A marker file in data directories created by a fleetd that supports app releases. Without it, a host refuses releases
 * by default: they bring their own commands to run, and upgrading fleetd must not give operators new power over the
 * host.
 */
export const ACCEPTS_RELEASES = 'accepts-releases'

const NEW_IDENTITY_REMEDY =
  'give this host a new identity: revoke the node (fleetctl revoke), empty the data directory except for data/, and join again'

const MAX_STARTS_BETWEEN_LOSSES = 100_000
const MAX_EPOCH_BYTES = 1024
const epochSchema = z.tuple([z.string(), z.number().int().nonnegative()])

/**
 * Returns the directory's format version, or undefined if it cannot be read. Throws `refused` if the version is too
 * new. Writes nothing.
 */
export async function readFormat(path: string): Promise<number | undefined> {
  const file = join(path, 'format')
  const text = await readIfThere(file)
  if (text === undefined) return undefined
  const format = /^\d{1,9}\n?$/.test(text.toString('latin1')) ? Number(text.toString('latin1')) : 0
  if (format < 1) return undefined
  if (format > NEWEST_FORMAT)
    throw new FleetError(
      'refused',
      `${path} was written by a newer fleetd (format ${format}; this build understands up to ${NEWEST_FORMAT}); run the newer fleetd, or use another --data-dir; if no newer fleetd has ever run here, delete ${file}`,
      { detail: { found: format, understood: NEWEST_FORMAT } },
    )
  return format
}

/**
 * Loads or creates the node's key, and increments the node's epoch. A directory counts as new if it has no state and no
 * `format` file, which is the last file written when a directory is initialized.
 */
export async function openIdentity(
  path: string,
  files: Files,
  damage: DamageLog,
): Promise<{ key: KeyPair; epoch: number }> {
  const hasFormat = (await readFormat(path)) !== undefined
  const isNew = !hasFormat && !damage.hasLost('state/') && !(await isInUse(files))
  if (isNew) await create(path, files)
  const key = await readKey(path)
  const epoch = ((await readEpoch(path, files, key)) ?? (await epochAfterLoss(path, files, damage))) + 1
  await files.writeDurably('epoch', encode([key.publicKey, epoch]))
  if (!hasFormat && !isNew) await rebuild(join(path, 'format'), `${FORMAT}\n`, damage)
  return { key, epoch }
}

/**
 * Whether the host accepts releases by default, which it does if the `accepts-releases` file exists. That file has no
 * checksum, so a copy is kept in `state/`, and either is restored from the other.
 */
export async function openAcceptsReleases(path: string, files: Files, damage: DamageLog): Promise<boolean> {
  const file = join(path, ACCEPTS_RELEASES)
  const isRemembered = (await files.readFile(ACCEPTS_RELEASES)) !== undefined
  if (!existsSync(file) && !isRemembered) return false
  if (!isRemembered) await files.writeDurably(ACCEPTS_RELEASES, new Uint8Array())
  if (!existsSync(file)) await rebuild(file, '', damage)
  return true
}

async function rebuild(file: string, content: string, damage: DamageLog): Promise<void> {
  await (existsSync(file) ? damage.setAside(file) : damage.note(file, 'missing'))
  await writeDurably(file, content)
}

/**
 * Picks a new epoch after the epoch file was lost: the current time in milliseconds, which exceeds both a normal epoch
 * and any epoch picked here before. In case the clock was reset, the result is never earlier than the files'
 * modification times. If peers still know a higher epoch, the membership protocol raises this node's epoch above that
 * one.
 */
async function epochAfterLoss(path: string, files: Files, damage: DamageLog): Promise<number> {
  if (!damage.hasLost('state/epoch')) await damage.note(join(path, 'state/epoch'), 'missing')
  const keyFile = join(path, 'node.key')
  let latest = Math.max(Date.now(), (await stat(keyFile)).mtimeMs)
  for (const name of await files.names('')) latest = Math.max(latest, (await stat(join(path, 'state', name))).mtimeMs)
  const epoch = Math.ceil(latest) + MAX_STARTS_BETWEEN_LOSSES
  // Save the new epoch as the key file's mtime, which is read above. If the epoch file is lost again while the clock is
  // wrong, the next epoch will still be higher.
  await utimes(keyFile, new Date(), new Date(epoch)).catch(() => undefined)
  return epoch
}

async function create(path: string, files: Files): Promise<void> {
  const key = generateKeyPair()
  await writeDurably(join(path, 'node.key'), key.seed)
  await files.writeDurably('epoch', encode([key.publicKey, 0]))
  await writeDurably(join(path, ACCEPTS_RELEASES), '')
  await writeDurably(join(path, 'format'), `${FORMAT}\n`)
}

/** Whether a daemon has already used the directory, that is, incremented the epoch or stored some state. */
async function isInUse(files: Files): Promise<boolean> {
  const folders: readonly string[] = FOLDERS
  for (const folder of folders) if ((await files.names(folder)).length > 0) return true
  const others = (await files.names('')).filter(name => name !== 'epoch' && !folders.includes(name))
  if (others.length > 0) return true
  const epoch = await files.readFile('epoch')
  return epoch !== undefined && epochSchema.safeParse(decode(epoch, MAX_EPOCH_BYTES)).data?.[1] !== 0
}

/** Reads the node's key pair. Throws `corrupt` if the key file is missing or has the wrong size. */
export async function readKey(path: string): Promise<KeyPair> {
  const file = join(path, 'node.key')
  const seed = await readIfThere(file)
  if (seed?.byteLength !== 32)
    throw new FleetError(
      'corrupt',
      `${file} is ${seed === undefined ? 'missing' : `damaged (${seed.byteLength} bytes instead of 32)`}; restore it, or else ${NEW_IDENTITY_REMEDY}`,
      { detail: { file } },
    )
  return keyPairFromSeed(seed)
}

/**
 * Reads the node's epoch, a number that rises with each daemon start. Returns undefined if it is lost, and throws
 * `corrupt` if it belongs to another node key.
 */
async function readEpoch(path: string, files: Files, key: KeyPair): Promise<number | undefined> {
  const bytes = await files.readFile('epoch')
  const stored = bytes && epochSchema.safeParse(decode(bytes, MAX_EPOCH_BYTES)).data
  if (stored === undefined) return undefined
  const [owner, epoch] = stored
  if (owner !== key.publicKey)
    throw new FleetError(
      'corrupt',
      `${join(path, 'node.key')} does not match the rest of this data directory; restore the original key, or else ${NEW_IDENTITY_REMEDY}`,
      { detail: { file: join(path, 'node.key') } },
    )
  return epoch
}
