import { mkdir, open, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import {
  decodeText,
  describeKeyFile,
  FleetError,
  formatKeyFile,
  generateKeyPair,
  type KeyPair,
  keyContentOf,
  type PublicKey,
  parseKeyFile,
  proveKey,
} from '../../../protocol/index.ts'
import type { Prover } from '../../connection/client.ts'
import type { Context } from '../../context.ts'
import { readUpTo } from '../../input/read-input.ts'
import { ask } from './passphrase.ts'
import { KEY_IN_VARIABLE } from './source.ts'

const MAX_KEY_FILE_BYTES = 64 * 1024

/** Caches the key per command, so that the user enters the passphrase only once for both API access and signing. */
const loaded = new WeakMap<Context, Promise<KeyPair>>()

/**
 * Loads the signing key. Throws `not-found` if it is missing, `refused` if other users can read it, and `unauthorized`
 * for a wrong passphrase.
 */
export function loadKey(context: Context): Promise<KeyPair> {
  const key = loaded.get(context) ?? unlockKey(context)
  loaded.set(context, key)
  return key
}

/** Lets `borrower` sign with the key of `owner`, so that a long-running command asks for the passphrase only once. */
export function lendKey(owner: Context, borrower: Context): void {
  loaded.set(borrower, loadKey(owner))
}

async function unlockKey(context: Context): Promise<KeyPair> {
  const content = await readKey(context)
  return withFileName(context.keyFile, async () => {
    if (!describeKeyFile(content).encrypted) return parseKeyFile(content)
    const passphrase =
      context.terminal.env.FLEETCTL_PASSPHRASE ?? (await ask(`Passphrase of ${context.keyFile}: `, context))
    if (passphrase === undefined) {
      throw new FleetError(
        'unauthorized',
        'the key is encrypted; set FLEETCTL_PASSPHRASE, or run fleetctl in a terminal to type the passphrase',
      )
    }
    return parseKeyFile(content, passphrase)
  })
}

/** Reads the parts of the key file that need no passphrase. */
export async function describeKey(context: Context): Promise<{ publicKey: PublicKey; encrypted: boolean }> {
  const content = await readKey(context)
  return withFileName(context.keyFile, async () => describeKeyFile(content))
}

/** Generates a key and writes its file. Throws `conflict` if the file exists. */
export async function createKey(context: Context): Promise<{ key: KeyPair; encrypted: boolean }> {
  if (context.keyFile === KEY_IN_VARIABLE)
    throw new FleetError('conflict', 'FLEETCTL_KEY already contains a key; use --key to name a file for the new key')
  const passphrase = await choosePassphrase(context)
  const key = generateKeyPair()
  await mkdir(dirname(context.keyFile), { recursive: true, mode: 0o700 })
  const file = await open(context.keyFile, 'wx', 0o600).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EEXIST')
      throw new FleetError('conflict', `${context.keyFile} already exists; name a different file with --key`)
    throw new FleetError('internal', `cannot write the key to ${context.keyFile}: ${error.message}`, { cause: error })
  })
  try {
    await file.writeFile(formatKeyFile(key, passphrase))
    await file.sync()
  } finally {
    await file.close()
  }
  return { key, encrypted: passphrase !== undefined }
}

export async function keyExists(path: string): Promise<boolean> {
  if (path === KEY_IN_VARIABLE) return true
  return stat(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return false
      throw new FleetError('internal', `cannot access the key file ${path}: ${error.message}`, { cause: error })
    },
  )
}

async function readKey({ keyFile, terminal }: Context): Promise<string> {
  if (keyFile !== KEY_IN_VARIABLE) return readKeyFile(keyFile)
  const content = keyContentOf(terminal.env.FLEETCTL_KEY ?? '')
  // Restore line breaks that CI systems or .env files escaped as `\n`. This is safe because a key file never contains a
  // backslash.
  if (content !== undefined) return content.replaceAll('\\n', '\n').trim()
  throw new FleetError(
    'not-found',
    'FLEETCTL_KEY is neither the path of a file nor the content of a key file (its value is not shown); set it to the whole file that "fleetctl key new" wrote',
  )
}

async function readKeyFile(path: string): Promise<string> {
  const info = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT')
      throw new FleetError(
        'not-found',
        `there is no key at ${path}; specify your key file with --key, or make one with "fleetctl key new"`,
      )
    throw new FleetError('internal', `cannot access the key file ${path}: ${error.message}`, { cause: error })
  })
  if (process.platform !== 'win32' && (info.mode & 0o077) !== 0) {
    const mode = (info.mode & 0o777).toString(8).padStart(4, '0')
    throw new FleetError('refused', `others can read the key ${path} (mode ${mode}); run: chmod 600 ${path}`)
  }
  const bytes = await readUpTo(path, MAX_KEY_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('refused', `cannot read the key ${path}: ${error.message}`, { cause: error })
  })
  if (bytes === undefined)
    throw new FleetError('bad-input', `${path} is too large to be a key; specify your key file with --key`)
  return decodeText(bytes)
}

/** Prefixes errors from `work` with the key file's name. */
async function withFileName<T>(path: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (error instanceof FleetError) throw new FleetError(error.code, `key ${path}: ${error.message}`, { cause: error })
    throw error
  }
}

async function choosePassphrase(context: Context): Promise<string | undefined> {
  const given = context.terminal.env.FLEETCTL_PASSPHRASE
  if (given !== undefined && given !== '') return given
  const typed = await ask(`Passphrase for the new key ${context.keyFile} (empty for none): `, context)
  if (typed === undefined || typed === '') return undefined
  if ((await ask('Repeat the passphrase: ', context)) !== typed)
    throw new FleetError('bad-input', 'the two passphrases differ')
  return typed
}

/**
 * Returns a function that authenticates a TLS connection with the user's key. Returns undefined if the user has no key,
 * in which case the daemon requires an API token.
 */
export async function proverOf(context: Context): Promise<Prover | undefined> {
  if (!(await keyExists(context.keyFile))) return undefined
  const key = await loadKey(context)
  return socket => proveKey(key, socket)
}
