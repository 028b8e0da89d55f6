import { setImmediate as nextTurn } from 'node:timers/promises'
import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import { keyPairFromSeed } from '../identity/keys.ts'
import { decodeText } from '../input/text.ts'
import { type FileEntry, headOf, type SourceEntry } from './entry.ts'
import { quote, type Warnings } from './warnings.ts'

/**
 * The maximum size of a file whose content is scanned. Key and token files are small, so larger files are checked by
 * name only, and a cached build need not read them. The exception is a file that matches `KEY_LIKE_NAME`.
 */
const MAX_SEARCHED_BYTES = 8 * 1024
/** How much is scanned of a larger file with a name like a key's, such as a long RSA key or a key with its chain. */
const KEY_LIKE_HEAD_BYTES = 64 * 1024
const SEED_BYTES = 32
const FILES_PER_TURN = 1024
/**
 * The maximum total size of scanned files kept in memory, to avoid opening them again for the build. Opening a small
 * file costs more than reading it.
 */
const MAX_RETAINED_BYTES = 64 * 1024 * 1024
const NOTHING = Buffer.alloc(0)

/** Two patterns that together identify a key file from "fleetctl key new", even when quoted inside another file. */
const KEY_FILE = [/fleetKey\\?"\s*:\s*1/, /(seed|ciphertext)\\?"\s*:\s*\\?"[\w-]{43}/]
/** Matches a base64-encoded key file, the form in which CI systems store it. */
const ENCODED_KEY_FILE = /ewogICJmbGVldEtleSI6IDEs[\w+/\s]{150}/
/** An Ed25519 key in PKCS #8 PEM, which ends with its seed. */
const ED25519_PEM = /MC4CAQAwBQYDK2VwBCIEI[A-Za-z0-9+/]{43}/g

const CREDENTIAL_CONTENT = anyOf(
  /PRIVATE KEY( BLOCK)?-----(\s|\\[rn])+(Proc-Type|[A-Za-z0-9+/]{40})/,
  /\b(fleet1|launch1)\.[\w-]{100}/,
  /aws_secret_access_key\s*=\s*[\w+/]{40}/,
  /(_authToken|:_password)\s*=\s*"?[\w+/-]{8}/,
  /client-key-data:\s*\w{40}/,
  /\b(gh[pousr]_\w{36}|github_pat_\w{40}|glpat-[\w-]{20}|AGE-SECRET-KEY-1\w{58})/,
)
const CREDENTIAL_NAME = anyOf(
  /(^|\/)(\.envrc|\.netrc|\.pgpass|\.pypirc|\.git-credentials|\.docker\/config\.json)$/,
  /(^|\/)(\.env(\.[^/]+)?|([^/]*[._-])?token|credentials(\.json)?|secrets?\.(json|ya?ml|toml))$/,
  /\.(env|key|p12|pfx|jks|keystore|tfstate)$/,
)
const KEY_LIKE_NAME = /(^|\/)id_[^/]+$|[._-](rsa|dsa|ecdsa|ed25519|key|pem|asc)$/
/** Paths that get no credentials warning. Examples and libraries' test keys would drown out the real warnings. */
const HARMLESS = /\.(example|sample|template|dist)$|(^|\/)(node_modules|site-packages|vendor)\//

const KEY_LEFT_OUT =
  "left out, because an image must not contain a fleet's private key; keep keys outside the source directory"
const LIKELY_CREDENTIALS =
  'may hold credentials, and every member of the fleet can read an image; exclude the file and use "fleetctl secret set"'

/** Changes with the patterns, so that a fleetctl that knows more of them does not rely on an earlier scan. */
const SCAN_VERSION = [...KEY_FILE, ENCODED_KEY_FILE, ED25519_PEM, CREDENTIAL_CONTENT].join(' ')
/** With fewer scanned files than this, reading them again is as fast as a cache. */
const MIN_CACHED_FILES = 100

/** The files of a source in whose content a scan found nothing, by `scanKeyOf`. */
export interface ScanRecord {
  readonly version: string
  readonly plain: readonly string[]
}

export interface CredentialRules {
  /** Whether a key belongs to a member or is in the policy. Called only for key formats not specific to fleetd. */
  readonly isFleetKey?: ((key: PublicKey) => Promise<boolean>) | undefined
  /**
   * Whether the user explicitly included this file, which suppresses the credentials warning. A file that holds a
   * fleet's private key is excluded regardless.
   */
  readonly isWanted?: ((path: string) => boolean) | undefined
  /**
   * Keeps key files in the tree. Used only to compute the digest of the image that an older fleetd would build. That
   * tree is never stored.
   */
  readonly keepCredentials?: boolean
  /** Keeps the last scan of the source, so that unchanged files need not be read again. */
  readonly scanCache?: { load(): Promise<ScanRecord | undefined>; save(record: ScanRecord): Promise<void> } | undefined
}

/** Leaves out the files that hold a fleet's private key, and warns of those that may hold other credentials. */
export async function withoutKeys(
  entries: readonly SourceEntry[],
  rules: CredentialRules,
  warnings: Warnings,
  signal: AbortSignal,
): Promise<SourceEntry[]> {
  if (rules.keepCredentials === true) return [...entries]
  const kept: SourceEntry[] = []
  const last = await rules.scanCache?.load()
  const knownPlain = new Set(last?.version === SCAN_VERSION ? last.plain : [])
  const plain: string[] = []
  let retainedBytes = 0
  for (const [index, entry] of entries.entries()) {
    if (index % FILES_PER_TURN === 0) await nextTurn().then(() => signal.throwIfAborted())
    if (entry.type !== 'file') {
      kept.push(entry)
      continue
    }
    const key = scanKeyOf(entry)
    const bytes = key !== undefined && knownPlain.has(key) ? NOTHING : searchedBytesOf(entry)
    retainedBytes += bytes.byteLength
    const verdict = await screen(entry, bytes, rules, warnings)
    if (verdict === 'plain' && key !== undefined) plain.push(key)
    if (verdict === 'key') warnings.add(KEY_LEFT_OUT, entry.path)
    else kept.push(bytes !== NOTHING && retainedBytes <= MAX_RETAINED_BYTES ? inMemory(entry, bytes) : entry)
  }
  if (plain.length >= MIN_CACHED_FILES) await rules.scanCache?.save({ version: SCAN_VERSION, plain })
  return kept
}

/** Identifies what a scan of the file's content depends on. Undefined if there is no scan that could be skipped. */
function scanKeyOf({ path, size, version }: FileEntry): string | undefined {
  if (version === undefined || size <= SEED_BYTES || size > MAX_SEARCHED_BYTES) return undefined
  return HARMLESS.test(path) ? `${version} harmless` : version
}

const searchedBytesOf = (file: FileEntry): Buffer =>
  file.size >= SEED_BYTES && file.size <= MAX_SEARCHED_BYTES ? headOf(file, file.size) : NOTHING

const inMemory = (file: FileEntry, content: Buffer): FileEntry => ({
  ...file,
  read: (into, position) => void content.copy(into, 0, position),
})

/** Like `withoutKeys`, for a single-file source. Throws `refused` if the file holds a fleet's private key. */
export async function assertNoKey(file: FileEntry, rules: CredentialRules, warnings: Warnings): Promise<void> {
  if (rules.keepCredentials !== true && (await screen(file, searchedBytesOf(file), rules, warnings)) === 'key')
    throw new FleetError(
      'refused',
      `an image cannot hold ${quote(file.path)}: it contains a fleet's private key; build the image from a different file`,
    )
}

/** `plain` is like `keep`, and also says that the content gave no cause to ask the rules or to warn. */
async function screen(
  file: FileEntry,
  bytes: Buffer,
  rules: CredentialRules,
  warnings: Warnings,
): Promise<'key' | 'keep' | 'plain'> {
  if (file.size === 0) return 'keep'
  const text = bytes.subarray(0, 4).includes(0) ? decodeText(bytes) : bytes.toString('latin1')
  if (KEY_FILE.every(mark => mark.test(text)) || ENCODED_KEY_FILE.test(text)) return 'key'
  // A node key is a raw seed with no header, so another fleet's node key is recognizable only by its file name.
  if (file.size === SEED_BYTES && /(^|\/)node\.key$/.test(file.path)) return 'key'
  const seeds =
    file.size === SEED_BYTES
      ? [bytes]
      : (text.match(ED25519_PEM) ?? []).map(pem => Buffer.from(pem, 'base64').subarray(-SEED_BYTES))
  for (const seed of seeds) if (await rules.isFleetKey?.(keyPairFromSeed(seed).publicKey)) return 'key'
  const isProgram = (file.mode & 0o100) !== 0
  const isLikely =
    !HARMLESS.test(file.path) &&
    ((!isProgram && CREDENTIAL_NAME.test(file.path)) || CREDENTIAL_CONTENT.test(text) || isLargeKey(file))
  if (isLikely && rules.isWanted?.(file.path) !== true) warnings.add(LIKELY_CREDENTIALS, file.path)
  return isLikely || seeds.length > 0 ? 'keep' : 'plain'
}

const isLargeKey = (file: FileEntry): boolean =>
  file.size > MAX_SEARCHED_BYTES &&
  KEY_LIKE_NAME.test(file.path) &&
  CREDENTIAL_CONTENT.test(headOf(file, Math.min(file.size, KEY_LIKE_HEAD_BYTES)).toString('latin1'))

function anyOf(...patterns: readonly RegExp[]): RegExp {
  return new RegExp(patterns.map(({ source }) => source).join('|'))
}
