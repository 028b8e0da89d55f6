import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as z from 'zod'
import { decode, encode, FleetError, generateKeyPair, type KeyPair, keyPairFromSeed } from '../../../protocol/index.ts'
import { diskError } from './disk-error.ts'
import { writeDurably } from './durable.ts'
import { damagedFileError, type Files, NEW_IDENTITY_REMEDY } from './files.ts'
import { FOLDERS } from './stores.ts'

/** The layout of a data directory that this build understands. */
export const FORMAT = 1

/**
 * An empty file in every directory that was made since releases exist. Upgrading fleetd must not give operators new
 * power over a host, so a directory without it refuses releases by default.
 */
export const ACCEPTS_RELEASES = 'accepts-releases'

const MAX_EPOCH_BYTES = 1024
const epochSchema = z.tuple([z.string(), z.number().int().nonnegative()])

/** Reads the directory's format version, if it has one. Throws `refused` if it is too new. Writes nothing. */
export async function readFormat(path: string): Promise<number | undefined> {
  const file = join(path, 'format')
  const text = await readIfThere(file)
  if (text === undefined) return undefined
  const format = /^\d{1,9}\n?$/.test(text.toString('latin1')) ? Number(text.toString('latin1')) : 0
  if (format < 1)
    throw new FleetError(
      'corrupt',
      `${file} is damaged: expected a format number, found ${JSON.stringify(text.toString('latin1').slice(0, 20))}; this build uses format ${FORMAT}`,
      { detail: { file } },
    )
  if (format > FORMAT)
    throw new FleetError(
      'refused',
      `${path} was written by a newer fleetd (format ${format}; this build understands up to ${FORMAT}); run the newer fleetd, or use another --data-dir`,
      { detail: { found: format, understood: FORMAT } },
    )
  return format
}

/**
 * Loads or creates the node's key, and increments its epoch. `format` is written last: a directory without it has never
 * made a Paxos promise, and one with it must have the whole identity.
 */
export async function openIdentity(path: string, files: Files): Promise<{ key: KeyPair; epoch: number }> {
  if ((await readFormat(path)) === undefined) await create(path, files)
  const key = await readKey(join(path, 'node.key'))
  const epoch = (await readEpoch(path, files, key)) + 1
  if (!Number.isSafeInteger(epoch)) throw damagedFileError('epoch', join(path, 'state/epoch'))
  await files.writeDurably('epoch', encode([key.publicKey, epoch]))
  return { key, epoch }
}

async function create(path: string, files: Files): Promise<void> {
  const file = join(path, 'format')
  if (await isInUse(files))
    throw new FleetError(
      'corrupt',
      `${file} is missing from a data directory that has been in use; if nothing else is missing, restore it: echo ${FORMAT} > ${file}`,
      { detail: { file } },
    )
  const key = generateKeyPair()
  await writeDurably(join(path, 'node.key'), key.seed)
  await files.writeDurably('epoch', encode([key.publicKey, 0]))
  await writeDurably(join(path, ACCEPTS_RELEASES), '')
  await writeDurably(file, `${FORMAT}\n`)
}

/** Whether a daemon got past creating the directory: it has counted a start or stored some state. */
async function isInUse(files: Files): Promise<boolean> {
  const folders: readonly string[] = FOLDERS
  for (const folder of folders) if ((await files.names(folder)).length > 0) return true
  const others = (await files.names('')).filter(name => name !== 'epoch' && !folders.includes(name))
  if (others.length > 0) return true
  const epoch = await files.readFile('epoch')
  return epoch !== undefined && epochSchema.safeParse(decode(epoch, MAX_EPOCH_BYTES)).data?.[1] !== 0
}

async function readKey(file: string): Promise<KeyPair> {
  const seed = await readIfThere(file)
  if (seed?.byteLength !== 32)
    throw new FleetError(
      'corrupt',
      `${file} is ${seed === undefined ? 'missing' : `damaged (${seed.byteLength} bytes instead of 32)`}; restore it, or else ${NEW_IDENTITY_REMEDY}`,
      { detail: { file } },
    )
  return keyPairFromSeed(seed)
}

async function readEpoch(path: string, files: Files, key: KeyPair): Promise<number> {
  const file = join(path, 'state/epoch')
  const bytes = await files.readFile('epoch')
  if (bytes === undefined)
    throw new FleetError('corrupt', `${file} is missing; ${NEW_IDENTITY_REMEDY}`, { detail: { file } })
  const parsed = epochSchema.safeParse(decode(bytes, MAX_EPOCH_BYTES))
  if (!parsed.success) throw damagedFileError('epoch', file)
  const [owner, epoch] = parsed.data
  if (owner !== key.publicKey)
    throw new FleetError(
      'corrupt',
      `${join(path, 'node.key')} does not match the rest of this data directory; restore the original key, or else ${NEW_IDENTITY_REMEDY}`,
      { detail: { file: join(path, 'node.key') } },
    )
  return epoch
}

async function readIfThere(file: string): Promise<Buffer | undefined> {
  try {
    return await readFile(file)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw diskError(error, file)
  }
}
