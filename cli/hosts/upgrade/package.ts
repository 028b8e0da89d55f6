import { createReadStream, realpathSync } from 'node:fs'
import { mkdtemp, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, posix, resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { FleetError, toFleetError } from '../../../protocol/index.ts'
import {
  cannotRead,
  type FileEntry,
  headOf,
  openTree,
  quote,
  readFileEntry,
  Warnings,
} from '../../../protocol/tree/index.ts'
import { Listing } from '../../images/build/archive-listing.ts'
import { isTar, readTar, type Unpacking } from '../../images/build/archive-tar.ts'
import { compressionOf, compressionOfFile, decompress } from '../../images/build/decompress.ts'
import { type Content, openSource } from '../../images/build/index.ts'
import { Spool } from '../../images/build/spool.ts'
import { extractDataArchive, isDeb } from './deb.ts'

const DAEMON = 'fleetd.js'
const HEAD_BYTES = 512
const MAX_MANIFEST_BYTES = 64 * 1024
const KINDS = "fleetd's Debian package, its tarball, or a directory such as /usr/lib/fleetd"
/** Maps ELF `e_machine` values (see elf(5)) to Node's architecture names. */
const MACHINES: Readonly<Record<number, string>> = {
  3: 'ia32',
  21: 'ppc64',
  22: 's390x',
  40: 'arm',
  62: 'x64',
  183: 'arm64',
  243: 'riscv64',
  258: 'loong64',
}

/** An opened fleetd package. `content` holds the directory with fleetd.js. The caller must close `content`. */
export interface Package {
  readonly content: Content
  readonly version: string
  /** The architecture of the bundled `node` binary. Undefined if `node` is missing or is a script. */
  readonly architecture: string | undefined
}

interface Files {
  readonly content: Content
  find(name: string): Promise<FileEntry | undefined>
}

export async function openPackage(path: string, signal: AbortSignal): Promise<Package> {
  const location = resolve(path)
  const info = await stat(location).catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'ENOENT' ? unusable(location, 'it does not exist') : cannotRead(location, error)
  })
  if (!info.isDirectory() && !info.isFile()) throw unusable(location, 'it is neither a file nor a directory')
  const { content, find } = await (info.isDirectory() ? openDirectory : openArchive)(location, signal)
  try {
    if ((((await find(DAEMON))?.mode ?? 0) & 0o100) === 0) throw unusable(location, `its ${DAEMON} is not executable`)
    const version = versionIn(await find('package.json'))
    if (version === undefined)
      throw unusable(
        location,
        `its version is unknown, because there is no package.json with a version beside ${DAEMON}`,
      )
    return { content, version, architecture: architectureOf(await find('node')) }
  } catch (error) {
    await content.close()
    throw error
  }
}

const unusable = (location: string, why: string): FleetError =>
  new FleetError('bad-input', `cannot upgrade using ${quote(location)}: ${why}; pass the path of ${KINDS}`)

async function openDirectory(location: string, signal: AbortSignal): Promise<Files> {
  async function find(name: string): Promise<FileEntry | undefined> {
    const path = join(location, name)
    const info = await stat(path, { bigint: true }).catch(() => undefined)
    return info?.isFile() === true ? readFileEntry(realpathSync(path), name, info) : undefined
  }
  if ((await find(DAEMON)) === undefined) throw unusable(location, `the directory does not contain ${DAEMON}`)
  return { content: await openSource(location, {}, signal), find }
}

async function openArchive(location: string, signal: AbortSignal): Promise<Files> {
  const head = await buffer(createReadStream(location, { end: HEAD_BYTES - 1 })).catch(error => {
    throw cannotRead(location, error)
  })
  if (!isDeb(head) && !isTar(head) && compressionOf(head) === undefined)
    throw unusable(location, 'it is neither a Debian package nor a tar archive')
  const unpacking = { listing: new Listing(() => 'keep'), spool: await Spool.open(), warnings: new Warnings(), signal }
  const close = (): Promise<void> => unpacking.spool.close()
  try {
    await (isDeb(head) ? unpackDeb : unpackTar)(location, unpacking)
    const all = unpacking.listing.entries()
    const daemons = all.filter(({ type, path }) => type === 'file' && posix.basename(path) === DAEMON)
    const [daemon] = daemons.map(({ path }) => path).sort((a, b) => a.length - b.length)
    if (daemon === undefined) throw unusable(location, `the archive does not contain ${DAEMON}`)
    const root = daemon.slice(0, -DAEMON.length)
    const entries = all
      .filter(({ path }) => path.startsWith(root))
      .map(entry => ({ ...entry, path: entry.path.slice(root.length) }))
    return {
      content: { kind: 'tree', close, ...openTree(entries, unpacking.warnings) },
      find: async name => entries.find((entry): entry is FileEntry => entry.type === 'file' && entry.path === name),
    }
  } catch (error) {
    await close()
    signal.throwIfAborted()
    if (error instanceof FleetError) throw error
    throw new FleetError(
      'bad-input',
      `cannot unpack ${quote(location)}: ${toFleetError(error).message}; download or build it again`,
    )
  }
}

const unpackTar = async (path: string, unpacking: Unpacking): Promise<void> =>
  readTar(decompress(path, await compressionOfFile(path)), unpacking)

async function unpackDeb(path: string, unpacking: Unpacking): Promise<void> {
  const scratch = await mkdtemp(join(tmpdir(), 'fleetctl-deb-'))
  try {
    await extractDataArchive(path, join(scratch, 'data'), unpacking.signal)
    await unpackTar(join(scratch, 'data'), unpacking)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

function versionIn(manifest: FileEntry | undefined): string | undefined {
  try {
    const { version } = JSON.parse(new TextDecoder().decode(manifest && headOf(manifest, MAX_MANIFEST_BYTES)))
    return typeof version === 'string' && /^\w[\w.+-]{0,62}$/.test(version) ? version : undefined
  } catch {
    return undefined
  }
}

function architectureOf(node: FileEntry | undefined): string | undefined {
  const head = node && headOf(node, 20)
  if (head?.byteLength !== 20 || head.toString('latin1', 0, 4) !== '\x7fELF') return undefined
  const machine = head[5] === 2 ? head.readUInt16BE(18) : head.readUInt16LE(18)
  return MACHINES[machine] ?? `machine-${machine}`
}
