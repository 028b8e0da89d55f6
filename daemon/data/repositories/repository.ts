// One repository of snapshots on this host, whether this host took them or holds a copy:
//
//   catalog         signed by the owner. Whatever it does not list is left over, and is deleted
//   files-DIGEST    the list of files that the catalog names
//   repo/           those files, which restic can open
//   key-only        says that this host holds a share of the key, and no files
//   key or share    the key on the owner, and a share of it on others
//   tmp/            downloads, and the clones that restic works on
import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type Catalog,
  type Digest,
  FleetError,
  type NodeId,
  nodeIdOf,
  type Statement,
  sha256,
} from '../../../protocol/index.ts'
import { erase, type HolderRole } from '../../../rollout/index.ts'
import { exclusively } from '../../base/serial-queue.ts'
import { readIfThere, unlessMissing, writeDurably } from '../../base/state/index.ts'
import { digestOf, linkFiles, parseList, pathIn, type RepositoryFile, scan } from './files.ts'

const KEY_ONLY = 'key-only'
const FULL_CHECK_EVERY_MS = 24 * 3_600_000

export const signerOf = ({ signers }: Statement<Catalog>): NodeId => nodeIdOf(signers[0]!)

/** The id names the owner, so that no other host can sign a catalog for it. */
export const repositoryIdOf = (owner: NodeId, keyDigest: Digest): string =>
  sha256(Buffer.from(`${owner} ${keyDigest}`)).slice(0, 32)

export class Repository {
  readonly root: string
  /** Undefined until the first one is whole here. */
  statement: Statement<Catalog> | undefined
  /** The files that the last check found missing or damaged, and that have not been replaced. */
  lost: readonly RepositoryFile[] = []
  private checkedAt: number | undefined

  constructor(
    readonly id: string,
    readonly path: string,
  ) {
    this.root = join(path, 'repo')
  }

  get catalog(): Catalog {
    return this.statement!.body
  }

  get hasFiles(): boolean {
    return this.statement !== undefined && !existsSync(join(this.path, KEY_ONLY))
  }

  listPath(digest: Digest): string {
    return join(this.path, `files-${digest}`)
  }

  async scratch(): Promise<string> {
    await mkdir(join(this.path, 'tmp'), { recursive: true, mode: 0o700 })
    return join(this.path, 'tmp')
  }

  /** Runs work that changes the files or the catalog. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    return exclusively(this.path, work)
  }

  /** Undefined if the list is missing or damaged. */
  async list(digest = this.catalog.files): Promise<RepositoryFile[] | undefined> {
    const bytes = await readIfThere(this.listPath(digest))
    return bytes !== undefined && sha256(bytes) === digest ? parseList(bytes) : undefined
  }

  async files(): Promise<RepositoryFile[]> {
    const files = await this.list()
    if (files !== undefined) return files
    throw new FleetError(
      'corrupt',
      `the list of files in ${this.path} is damaged; run "fleetctl data verify ${this.catalog.app}"`,
    )
  }

  read(name: 'key' | 'share'): Promise<Buffer | undefined> {
    return readIfThere(join(this.path, name))
  }

  async write(name: 'key' | 'share', bytes: Uint8Array): Promise<void> {
    if ((await this.read(name))?.equals(bytes) !== true) await writeDurably(join(this.path, name), bytes)
  }

  /** Call in turn. For a `copy`, the catalog's files must be on disk. */
  async accept(statement: Statement<Catalog>, role: HolderRole): Promise<void> {
    if (role === 'key' && !existsSync(join(this.path, KEY_ONLY))) await writeDurably(join(this.path, KEY_ONLY), '')
    if (statement.id !== this.statement?.id) await writeDurably(join(this.path, 'catalog'), statement.bytes)
    this.statement = statement
    if (role === 'copy') await rm(join(this.path, KEY_ONLY), { force: true })
  }

  /** Deletes the files that the catalog does not list, unless they are in the list with the digest `next`. Call in turn. */
  async sweep(next?: Digest): Promise<void> {
    const lists = [...(this.hasFiles ? [this.catalog.files] : []), ...(next === undefined ? [] : [next])]
    const listed = await Promise.all(lists.map(digest => this.list(digest)))
    if (listed.includes(undefined)) return
    const kept = new Set(listed.flatMap(files => files!.map(file => pathIn(this.root, file))))
    for (const file of await scan(this.root)) if (!kept.has(pathIn(this.root, file))) await rm(pathIn(this.root, file))
    for (const name of await readdir(this.path))
      if (name.startsWith('files-') && !lists.some(digest => name === `files-${digest}`))
        await rm(join(this.path, name))
  }

  /**
   * Lends `work` a repository of hard links to the files. Whatever happens to that, and whenever the daemon dies, this
   * one stays whole, and a long read holds up no change.
   */
  async withClone<T>(work: (clone: string) => Promise<T>): Promise<T> {
    const clone = join(await this.scratch(), randomUUID())
    try {
      await this.inTurn(async () => linkFiles(this.root, clone, this.statement === undefined ? [] : await this.files()))
      return await work(clone)
    } finally {
      await erase(clone)
    }
  }

  /**
   * Finds the files that are missing or damaged, and deletes the latter. It reads those that were written since the
   * last check, and all if `isFull` or once a day. Call in turn.
   */
  async check(signal: AbortSignal, isFull = false): Promise<readonly RepositoryFile[]> {
    const [marker, began] = [join(this.path, 'checked'), Date.now()]
    const fullAt = (await unlessMissing(stat(marker)))?.mtimeMs ?? 0
    const readsAll = isFull || Math.abs(began - fullAt) > FULL_CHECK_EVERY_MS
    // File times lag behind the clock.
    const since = readsAll ? Number.NEGATIVE_INFINITY : (this.checkedAt ?? fullAt) - 20
    const lost: RepositoryFile[] = []
    for (const file of await this.files()) {
      const path = pathIn(this.root, file)
      const info = await unlessMissing(stat(path))
      if (info?.size === file.size && (info.mtimeMs < since || (await digestOf(path, signal)) === file.digest)) continue
      await rm(path, { force: true, recursive: true })
      lost.push(file)
    }
    if (readsAll) await writeFile(marker, '').catch(() => undefined)
    this.checkedAt = began
    this.lost = lost
    return lost
  }
}
