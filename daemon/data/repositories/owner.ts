// Changes the repositories that this host owns. restic works on a clone, and a new catalog makes its changes count.
import { randomBytes } from 'node:crypto'
import { CATALOG, type Catalog, type Digest, FleetError, sealFor, sha256, sign } from '../../../protocol/index.ts'
import { KEY_BYTES } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { exclusively } from '../../base/serial-queue.ts'
import { syncDirectory, writeDurably } from '../../base/state/index.ts'
import type { DataContext } from '../context.ts'
import type { DataSet } from '../data-set.ts'
import { localRepository, type ResticRepository, restic } from '../restic.ts'
import { whileThereIsRoom } from '../room.ts'
import { formatList, linkFiles, type RepositoryFile, scan } from './files.ts'
import type { DataPeers } from './peers.ts'
import { repair } from './repair.ts'
import { type Repository, repositoryIdOf } from './repository.ts'
import type { RepositoryStore } from './store.ts'

const MAX_SEALED_KEYS = 64

/** Changes a clone of a repository, and returns the change of the catalog. `added` finds the snapshot that it has added. */
export type Change = (
  clone: ResticRepository,
  tools: { readonly signal: AbortSignal; added(): Promise<Digest> },
) => Promise<(catalog: Catalog) => Partial<Catalog>>

export class Owner {
  constructor(
    private readonly context: DataContext,
    private readonly store: RepositoryStore,
    private readonly peers: DataPeers,
    private readonly onPublished: () => void,
  ) {}

  /** Returns the repository for a set's next snapshot. If files are lost, that is a new one, since restic would reuse them. */
  async writable(set: DataSet, signal: AbortSignal): Promise<Repository> {
    const active = this.store.activeOf(set.lead.name)
    if (active === undefined) return this.create(set, signal)
    const { failure } = await repair(this.context, this.peers, active, { signal })
    if (failure === undefined && (await this.keyOf(active).catch(() => undefined)) !== undefined) return active
    if (failure !== undefined && failure.code !== 'corrupt') throw failure
    const text = `starting a new repository for the snapshots of ${set.lead.name}: ${failure?.message ?? 'its key is lost'}`
    this.context.node.log.error({ repository: active.id }, text)
    this.context.node.audit.note({ kind: 'data', subject: set.lead.name, text })
    await this.edit(active, () => ({ state: 'damaged' }))
    return this.create(set, signal)
  }

  async keyOf(repository: Repository): Promise<Uint8Array> {
    const key = await repository.read('key')
    if (key !== undefined && sha256(key) === repository.catalog.keyDigest) return key
    throw new FleetError('corrupt', `the key in ${repository.path} is damaged or missing`)
  }

  /** Lets restic change a repository, within the disk's reserve. */
  change(repository: Repository, outer: AbortSignal, work: Change): Promise<void> {
    return exclusively(`${repository.path} writer`, () =>
      repository.withClone(async clone => {
        const [key, before] = [await this.keyOf(repository), repository.catalog.snapshots]
        // A file that is missing from the clone must not pass for pruned.
        if ((await scan(clone)).length < (await repository.files()).length)
          throw new FleetError('corrupt', `files are missing in ${repository.root}; try again`)
        const added = async (): Promise<Digest> =>
          (await scan(clone)).find(
            ({ kind, digest }) => kind === 'snapshots' && !before.some(({ id }) => id === digest),
          )!.digest
        const opened = localRepository(clone, key, await repository.scratch())
        const edit = await whileThereIsRoom(this.context, { path: clone, signal: outer }, signal =>
          work(opened, { signal, added }),
        )
        await repository.inTurn(async () =>
          this.commit(repository, { ...repository.catalog, ...edit(repository.catalog) }, clone),
        )
      }),
    )
  }

  /** Changes only the catalog. */
  edit(repository: Repository, edit: (catalog: Catalog) => Partial<Catalog>): Promise<void> {
    return exclusively(`${repository.path} writer`, () =>
      repository.inTurn(async () => {
        const next = { ...repository.catalog, ...edit(repository.catalog) }
        await (next.state === 'damaged' ? this.publish(repository, next) : this.commit(repository, next))
      }),
    )
  }

  /**
   * Call when the data of these apps is replaced. That makes a snapshot due, and keeps a failover from undoing it. It never
   * throws, since a damaged repository must not keep an app stopped.
   */
  async markOutdated(apps: readonly string[], how: 'replaced' | 'new on this host'): Promise<void> {
    for (const repository of apps.flatMap(app => this.store.activeOf(app) ?? []))
      await this.edit(repository, ({ snapshots, since }) => ({
        snapshots: snapshots.map(snapshot => ({ ...snapshot, isOutdated: true })),
        since: how === 'replaced' ? since : wallClock(),
      })).catch(err =>
        this.context.node.log.error({ err }, `cannot mark the snapshots of ${apps.join(', ')} as outdated`),
      )
  }

  private async create({ lead, apps, stack }: DataSet, signal: AbortSignal): Promise<Repository> {
    const { network, node, hostName } = this.context
    const since = wallClock()
    const key = randomBytes(KEY_BYTES)
    const id = repositoryIdOf(network.self, sha256(key))
    const repository = await this.store.ensure(id)
    try {
      await repository.withClone(async clone => {
        await restic(localRepository(clone, key, await repository.scratch()), ['init'], signal)
        await repository.write('key', key)
        const catalog: Catalog = {
          repository: id,
          since,
          sequence: 0,
          state: 'active',
          group: node.labels().group,
          app: lead.name,
          apps: apps.map(({ name }) => name),
          stack: stack ?? null,
          host: hostName,
          files: sha256(formatList([])),
          keyDigest: sha256(key),
          sealedKeys: [],
          snapshots: [],
        }
        await repository.inTurn(() => this.commit(repository, catalog, clone))
      })
      return repository
    } catch (error) {
      await this.store.remove(id)
      throw error
    }
  }

  /** Leaving out a snapshot's file is all that `restic forget` does. */
  private async commit(repository: Repository, next: Catalog, clone?: string): Promise<void> {
    const isListed = ({ kind, digest }: RepositoryFile): boolean =>
      kind !== 'snapshots' || next.snapshots.some(({ id }) => id === digest)
    const present = next.state === 'deleted' ? [] : clone === undefined ? await repository.files() : await scan(clone)
    const files = present.filter(isListed)
    if (clone !== undefined) {
      const old = new Set(
        repository.statement === undefined ? [] : (await repository.files()).map(({ digest }) => digest),
      )
      const added = files.filter(({ digest }) => !old.has(digest))
      for (const directory of await linkFiles(clone, repository.root, added)) await syncDirectory(directory)
    }
    const list = formatList(files)
    await writeDurably(repository.listPath(sha256(list)), list)
    await this.publish(repository, { ...next, files: sha256(list) })
    await repository.sweep()
  }

  private async publish(repository: Repository, next: Catalog): Promise<void> {
    const { trust, dataDir } = this.context.node
    const { fleet, policy } = trust.demand()
    const key = await repository.read('key')
    const sealedKeys = policy.operators.slice(0, MAX_SEALED_KEYS).flatMap(operator => {
      const sealed = next.sealedKeys.find(each => each.operator === operator)?.sealed ?? (key && sealFor(operator, key))
      return sealed === undefined ? [] : [{ operator, sealed }]
    })
    const body = { ...next, sealedKeys, sequence: next.sequence + 1 }
    await repository.accept(sign(CATALOG, fleet, wallClock(), body, [dataDir.key]), 'copy')
    this.onPublished()
  }
}
