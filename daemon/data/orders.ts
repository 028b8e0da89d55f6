// Carries out the signed orders of `fleetctl data`. One goes on if its client disconnects, unless it needs the client.
import type { Readable } from 'node:stream'
import {
  assertMayUseData,
  type DataAction,
  type DataOrder,
  type DataProgress,
  type DataResult,
  FleetError,
  LIMITS,
  type PublicKey,
  type Statement,
  signaturesMissing,
  toFleetError,
  type Use,
} from '../../protocol/index.ts'
import { untilAborted } from '../base/time-limit.ts'
import { capture, dropStaging, stagingOf } from './capture.ts'
import { type DataSet, usesOf } from './data-set.ts'
import { newestOffsite, offsiteAddress, offsiteViews, withOffsite } from './offsite.ts'
import { type Operation, unlessStalled } from './operations.ts'
import type { DataParts } from './parts.ts'
import { usesOfCatalog } from './repositories/holder.ts'
import type { Repository } from './repositories/repository.ts'
import { assertRestic, listSnapshots } from './restic.ts'
import { clearIncoming } from './restore/incoming.ts'
import type { SourceAccess } from './restore/sources.ts'
import { tarOf, unpackTar } from './restore/tar.ts'
import type { Taken } from './snapshots.ts'
import type { Upkeep } from './upkeep.ts'

/** The client of an order. */
export interface DataClient {
  /** The key of the order's repository, if the client has it. */
  readonly key: Uint8Array | null
  report(progress: DataProgress): void
  /** Asks for the client's tar. The stream fails if the client goes before its end. */
  input(): Readable
  /** Rejects if the client has gone. */
  output(bytes: Buffer): Promise<void>
}

type Action<T extends DataAction['type']> = DataAction & { readonly type: T }

const short = (id: string): string => id.slice(0, 8)

/** For the audit log. Undefined if the action changes nothing and reveals no data. */
function describe(action: DataAction, app: string): string | undefined {
  switch (action.type) {
    case 'snapshot':
      return `a snapshot of ${app}`
    case 'restore':
      return `a restore of ${app} from ${action.source.type === 'offsite' ? 'offsite ' : ''}snapshot ${short(action.source.snapshot)}`
    case 'export':
      return `an export of ${action.source === null ? '' : `snapshot ${short(action.source.snapshot)} of `}${app}`
    case 'import':
      return `an import into ${action.volume === null ? '' : `volume ${action.volume} of `}${app}`
    case 'delete-snapshot':
      return `the deletion of snapshot ${short(action.snapshot)} of ${app}`
    case 'delete-repositories':
      return `the deletion of all snapshots of ${app}`
    default:
      return undefined
  }
}

/** One order, which has been checked to be for this host, fresh, and signed by its client. */
export class OrderRun {
  private readonly app: string

  constructor(
    private readonly parts: DataParts,
    private readonly upkeep: Upkeep,
    private readonly order: Statement<DataOrder>,
    private readonly caller: PublicKey,
    private readonly client: DataClient,
  ) {
    this.app = order.body.app
  }

  /** Throws `unauthorized` unless the signers may deploy every app whose data the order touches. */
  assertAllowed(): void {
    const { action, group } = this.order.body
    if (action.type === 'delete-snapshot' || action.type === 'delete-repositories') {
      const ids = action.type === 'delete-snapshot' ? [action.repository] : action.repositories
      const catalogs = ids.flatMap(id => this.parts.store.get(id)?.catalog ?? [])
      return this.assertMayUse([{ layer: this.app, group }, ...catalogs.flatMap(usesOfCatalog)])
    }
    this.assertMayUse([{ layer: this.app, group }])
    this.assertMayUseSet(this.parts.sets.demand(this.app))
  }

  async carryOut(): Promise<DataResult> {
    const { audit } = this.parts.context.node
    const { id, signers, body } = this.order
    const what = describe(body.action, this.app)
    const note = (text: string): void => {
      const entry = {
        kind: 'data',
        subject: this.app,
        by: signers.join(' '),
        detail: { layer: this.app, order: id },
      } as const
      if (what !== undefined) audit.note({ ...entry, text: text.slice(0, LIMITS.reason) })
    }
    note(`starting ${what}`)
    try {
      const result = await this.perform(body.action)
      note(`finished ${what}${result.snapshot === undefined ? '' : `, and took snapshot ${short(result.snapshot.id)}`}`)
      return result
    } catch (error) {
      note(`${what} failed: ${toFleetError(error).message}`)
      throw error
    }
  }

  private async perform(action: DataAction): Promise<DataResult> {
    const { snapshots, restores } = this.parts
    switch (action.type) {
      case 'snapshot':
        return this.untilCopied(
          await this.onSet((set, operation) => snapshots.take(set, { reason: 'manual' }, operation)),
        )
      case 'prepare':
      case 'restore':
        return this.onSet(async (set, operation) => {
          if (action.type === 'restore') this.assertSteady(set)
          await restores.prepare(set, action.source, this.access(), operation)
          return action.type === 'restore' ? restores.finish(set, operation, action) : {}
        })
      case 'export':
        return this.onSet((set, operation) => this.export(action, set, operation))
      case 'import':
        return this.onSet((set, operation) => this.import(action, set, operation))
      case 'list-offsite':
        return this.listOffsite(action)
      case 'delete-snapshot':
        return this.deleteSnapshot(action)
      case 'delete-repositories':
        for (const id of action.repositories) await this.deleteRepository(this.parts.store.get(id))
        return {}
    }
  }

  private onSet<T>(work: (set: DataSet, operation: Operation) => Promise<T>): Promise<T> {
    const checked: typeof work = async (set, operation) => {
      this.assertMayUseSet(set)
      try {
        return await work(set, operation)
      } finally {
        if (set.settings === undefined) await dropStaging(set)
      }
    }
    return this.parts.onSet(this.app, checked, progress => this.client.report(progress))
  }

  private assertMayUse(uses: readonly Use[]): void {
    const { policy } = this.parts.context.node.trust.demand()
    assertMayUseData(policy, this.order.signers, uses)
    // Anyone can add a signature to an order, so the client's own must count for something.
    if (!policy.operators.includes(this.caller)) assertMayUseData(policy, [this.caller], uses)
  }

  private assertMayUseSet(set: DataSet): void {
    const { action, group } = this.order.body
    const source = 'source' in action ? action.source : action.type === 'list-offsite' ? action : null
    const address =
      source === null || source.type === 'fleet'
        ? undefined
        : offsiteAddress(this.parts.context, set, source.repository)
    this.assertMayUse([
      ...usesOf(set, group),
      { layer: this.app, group, secrets: Object.values(address?.secrets ?? {}) },
    ])
  }

  private assertSteady({ writers }: DataSet): void {
    const updating = writers.find(({ name }) => this.parts.context.isUpdating(name))
    if (updating !== undefined)
      throw new FleetError('conflict', `${updating.name} is being updated; try again when that has ended`)
  }

  private access(): SourceAccess {
    return {
      assertMayRead: uses => this.assertMayUse(uses),
      order: this.order.bytes,
      key: this.client.key,
      isTrusted: signaturesMissing(this.parts.context.node.trust.demand().policy, this.order) === 0,
    }
  }

  private async untilCopied({ repository, snapshot }: Taken): Promise<DataResult> {
    const { signal, node } = this.parts.context
    this.client.report({ step: 'copying it to other hosts' })
    const holders = await this.upkeep.untilCopied(repository, snapshot, signal)
    const copies = holders.flatMap(holder => node.directory.find(holder)?.name ?? []).slice(0, LIMITS.snapshotCopies)
    const latest = repository.catalog.snapshots.find(({ id }) => id === snapshot.id) ?? snapshot
    return { snapshot: latest, copies: copies.sort(), warnings: this.upkeep.copyProblems(repository) }
  }

  private async export({ source }: Action<'export'>, set: DataSet, operation: Operation): Promise<DataResult> {
    const { context, sources, restores } = this.parts
    const app = set.apps.find(({ name }) => name === this.app)!
    const copy = source === null ? stagingOf(set) : await restores.begin(set)
    try {
      const loss = source === null ? await app.driver.data?.loss() : undefined
      if (loss !== undefined) throw new FleetError('refused', loss)
      await (source === null
        ? capture(context, set, operation)
        : sources.unpack(source, this.access(), set, { target: copy, operation }))
      let bytes = 0
      await unlessStalled(operation, 'the client', async ({ signal, report }) => {
        for await (const piece of tarOf(app, set, copy, signal)) {
          await untilAborted(this.client.output(piece), signal)
          bytes += piece.length
          report({ step: 'sending the tar', bytes })
        }
      })
      return {}
    } finally {
      if (source !== null) await clearIncoming(set)
    }
  }

  private async import({ volume }: Action<'import'>, set: DataSet, operation: Operation): Promise<DataResult> {
    const { context, restores } = this.parts
    this.assertSteady(set)
    const [app, target] = [set.apps.find(({ name }) => name === this.app)!, await restores.begin(set)]
    try {
      const tar = { app, volume, input: this.client.input(), isTrusted: this.access().isTrusted }
      return await restores.replace(set, await unpackTar(context, tar, { set, target, operation }), operation, {})
    } finally {
      await clearIncoming(set)
    }
  }

  private async listOffsite({ repository }: Action<'list-offsite'>): Promise<DataResult> {
    const { context, sets, store } = this.parts
    const [set, { signal }] = [sets.demand(this.app), context]
    await assertRestic(signal)
    const address = offsiteAddress(context, set, repository)
    const listed = await withOffsite(context, { set, address, signal }, offsite => listSnapshots(offsite, signal))
    return {
      offsite: newestOffsite(offsiteViews(listed, store.activeOf(set.lead.name)?.catalog), set.lead.name),
    }
  }

  private async deleteSnapshot({ repository: id, snapshot }: Action<'delete-snapshot'>): Promise<DataResult> {
    const { store, owner, operations, snapshots } = this.parts
    const repository = store.get(id)
    if (
      repository === undefined ||
      !store.isOwn(repository) ||
      !repository.catalog.snapshots.some(each => each.id === snapshot)
    )
      throw new FleetError('not-found', `this host has taken no snapshot ${short(snapshot)}`)
    await owner.edit(repository, catalog => ({ snapshots: catalog.snapshots.filter(each => each.id !== snapshot) }))
    if (repository.catalog.state === 'active')
      await operations.run(
        [repository.catalog.app],
        operation => snapshots.prune(repository, operation, 'thorough'),
        progress => this.client.report(progress),
      )
    return {}
  }

  private async deleteRepository(repository: Repository | undefined): Promise<void> {
    const { store, owner, operations } = this.parts
    if (repository === undefined) return
    if (!store.isOwn(repository)) return store.remove(repository.id)
    // The catalog stays until it has reached the holders, of which some may be down.
    await operations.run([repository.catalog.app], () =>
      owner.edit(repository, () => ({ state: 'deleted', snapshots: [] })),
    )
  }
}
