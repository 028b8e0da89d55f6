// Unpacks a snapshot beside an app's data, from this host's repository, from other hosts', or from an offsite one.
import { lstat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type Catalog,
  type Digest,
  FleetError,
  type NodeId,
  type SnapshotSource,
  type Statement,
  sha256,
  toFleetError,
  type Use,
} from '../../../protocol/index.ts'
import { keyFromShares } from '../../../rollout/index.ts'
import { NOTES } from '../capture.ts'
import type { DataContext } from '../context.ts'
import { withCopier } from '../copy/copier.ts'
import type { DataSet } from '../data-set.ts'
import { offsiteAddress, withOffsite } from '../offsite.ts'
import type { Operation } from '../operations.ts'
import { usesOfCatalog } from '../repositories/holder.ts'
import type { DataPeers, Located } from '../repositories/peers.ts'
import { repair, takeCatalog } from '../repositories/repair.ts'
import type { Repository } from '../repositories/repository.ts'
import type { RepositoryStore } from '../repositories/store.ts'
import { GET_KEY } from '../repositories/wire.ts'
import { assertRestic, inspectSnapshot, localRepository, type ResticRepository, restoreSnapshot } from '../restic.ts'
import { assertRoom, whileThereIsRoom } from '../room.ts'
import { DUMP } from '../snapshots.ts'

type FleetSource = Extract<SnapshotSource, { type: 'fleet' }>

export interface SourceAccess {
  /** Throws unless those who ask for the snapshot may deploy the apps that it is of. */
  assertMayRead(uses: readonly Use[]): void
  /** The signed order, for which other hosts give out the key. */
  readonly order: Uint8Array | null
  readonly key: Uint8Array | null
  /** Whether operators ask, so that setuid files are kept. */
  readonly isTrusted: boolean
}

export interface Unpacking {
  /** A private directory on the data's file system. */
  readonly work: string
  /** An empty directory below `work`. */
  readonly target: string
  readonly operation: Operation
}

export const isDump = async (unpacked: string): Promise<boolean> =>
  (await lstat(join(unpacked, DUMP)).catch(() => undefined))?.isFile() === true

export class Sources {
  constructor(
    private readonly context: DataContext,
    private readonly store: RepositoryStore,
    private readonly peers: DataPeers,
  ) {}

  /** Returns the apps whose data it is. Throws if the snapshot is damaged or does not fit. */
  async unpack(
    source: SnapshotSource,
    access: SourceAccess,
    set: DataSet,
    into: Omit<Unpacking, 'work'>,
  ): Promise<Use[]> {
    const unpacking = { ...into, work: set.work }
    if (source.type === 'fleet') return this.unpackFromFleet(source, access, unpacking)
    const { signal } = into.operation
    await assertRestic(signal)
    const address = offsiteAddress(this.context, set, source.repository)
    await withOffsite(this.context, { set, address, signal }, offsite =>
      this.restore(offsite, source.snapshot, undefined, unpacking),
    )
    await this.finish(unpacking, access.isTrusted)
    return []
  }

  async unpackFromFleet(source: FleetSource, access: SourceAccess, unpacking: Unpacking): Promise<Use[]> {
    await assertRestic(unpacking.operation.signal)
    const uses = await this.restoreFromFleet(source, access, unpacking)
    await this.finish(unpacking, true)
    return uses
  }

  private async finish({ target, operation }: Unpacking, isTrusted: boolean): Promise<void> {
    const job = { type: 'finish', path: target, notes: join(target, NOTES), isTrusted } as const
    await withCopier(this.context, job, operation.signal, copier => copier.pass())
  }

  /** A copy that is fetched for this is deleted again, since its owner would not know of it. */
  private async restoreFromFleet(source: FleetSource, access: SourceAccess, unpacking: Unpacking): Promise<Use[]> {
    const { store } = this
    const [before, hadFiles] = [store.get(source.repository), store.get(source.repository)?.hasFiles]
    try {
      const { repository, key, damage } = await this.fetch(source, access, unpacking.operation)
      const bytes = repository.catalog.snapshots.find(({ id }) => id === source.snapshot)?.bytes ?? 0
      const known = { bytes, isOwn: store.isOwn(repository) }
      await repository
        .withClone(clone =>
          this.restore(localRepository(clone, key, unpacking.work), source.snapshot, known, unpacking),
        )
        .catch(error => {
          if (damage === undefined || toFleetError(error).code !== 'unavailable' || unpacking.operation.signal.aborted)
            throw error
          const remedy = `choose another from "fleetctl data list ${source.app}"`
          throw new FleetError(
            damage.code,
            `snapshot ${source.snapshot.slice(0, 8)} is damaged: ${damage.message}; ${remedy}`,
          )
        })
      return usesOfCatalog(repository.catalog)
    } finally {
      if (before === undefined) await store.remove(source.repository)
      else if (!hadFiles) await before.inTurn(() => before.accept(before.statement!, 'key').then(() => before.sweep()))
    }
  }

  private async restore(
    from: ResticRepository,
    id: Digest,
    known: { readonly bytes: number; readonly isOwn: boolean } | undefined,
    { work, target, operation: { signal: outer, report } }: Unpacking,
  ): Promise<void> {
    report({ step: 'reading the snapshot' })
    // The listed size counts the holes of sparse files, so it is only a guide for the progress.
    const listed = known?.isOwn ? known.bytes : await inspectSnapshot(from, id, outer)
    await assertRoom(this.context, target, known?.bytes ?? 0)
    const totalBytes = known?.bytes ?? listed
    const onUse = (bytes: number): void =>
      report({ step: 'unpacking the snapshot', bytes: Math.min(bytes, totalBytes), totalBytes })
    await whileThereIsRoom(this.context, { path: target, signal: outer, onUse }, signal =>
      restoreSnapshot(from, id, { target, work, signal }),
    )
  }

  /** Gives this host the repository with the snapshot, and finds its key. */
  private async fetch(
    source: FleetSource,
    access: SourceAccess,
    operation: Operation,
  ): Promise<{ repository: Repository; key: Uint8Array; damage: FleetError | undefined }> {
    const { context, store, peers } = this
    const { signal, report } = operation
    const lists = (statement: Statement<Catalog> | undefined): boolean =>
      statement?.body.snapshots.some(({ id }) => id === source.snapshot) === true
    const local = store.get(source.repository)
    const isHere = local?.hasFiles === true && lists(local.statement)
    let located: Promise<Located> | undefined
    const locate = (): Promise<Located> => (located ??= peers.locate(source, signal))
    let statement = isHere ? local.statement : undefined
    for (const { node } of isHere ? [] : (await locate()).holders.filter(({ isWhole }) => isWhole))
      if (!lists(statement)) statement = await peers.catalogFrom(node, source.repository, signal)
    if (statement === undefined || !lists(statement))
      throw new FleetError(
        'not-found',
        `no host that is up has snapshot ${source.snapshot.slice(0, 8)}; see "fleetctl data list ${source.app}"`,
      )
    access.assertMayRead(usesOfCatalog(statement.body))
    const key = await this.findKey(statement.body, access, locate, signal)
    const repository = await store.ensure(source.repository)
    if (!isHere) {
      const from = (await locate()).holders.map(({ node }) => node).filter(node => node !== context.network.self)
      const onProgress = (bytes: number, totalBytes: number): void =>
        report({ step: 'fetching the snapshots', bytes, totalBytes })
      await takeCatalog(context, { repository, from, signal, onProgress }, statement)
    }
    report({ step: 'checking the snapshots' })
    // What is still damaged afterwards may not be part of this snapshot, and restic notices if it is.
    const { failure } = await repair(context, peers, repository, { signal, isFull: isHere })
    return { repository, key, damage: failure }
  }

  private async findKey(
    catalog: Catalog,
    access: SourceAccess,
    locate: () => Promise<Located>,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const { repository, keyDigest, app } = catalog
    const fits = (key: Uint8Array | null | undefined): key is Uint8Array => key != null && sha256(key) === keyDigest
    const atHand = [access.key, await this.store.get(repository)?.read('key')].find(fits)
    if (atHand !== undefined) return atHand
    const shares = new Map<NodeId, Uint8Array>()
    let refusal = 'too few of the hosts that have a share of it are up'
    for (const { node } of (await locate()).holders) {
      const answer = await this.peers
        .ask(node, GET_KEY, { repository, order: access.order }, signal)
        .catch((error: Error) => {
          refusal = error.message
          return undefined
        })
      if (answer?.share) shares.set(node, answer.share)
      const key = [answer?.key, keyFromShares(shares, keyDigest)].find(fits)
      if (key !== undefined) return key
    }
    throw new FleetError(
      'unavailable',
      `cannot get the key to the snapshots of ${app}: ${refusal}; an operator's key can supply it, with "fleetctl data restore"`,
    )
  }
}
