// Answers other hosts: holds copies of their repositories and shares of their keys, and says what this host has.
import {
  assertMayUseData,
  type Catalog,
  DATA_ORDER,
  FleetError,
  LIMITS,
  type NodeId,
  open,
  secretsOf,
  type Use,
  type VerdictOnCopy,
} from '../../../protocol/index.ts'
import type { RequestOf, ResponseOf } from '../../network/rpc/define.ts'
import { keptData } from '../aside.ts'
import type { DataContext } from '../context.ts'
import { LongRequests } from '../long-requests.ts'
import type { Operations } from '../operations.ts'
import type { DataPeers } from './peers.ts'
import { repair, takeCatalog } from './repair.ts'
import { type Repository, signerOf } from './repository.ts'
import type { RepositoryStore } from './store.ts'
import { serveFiles } from './transfer.ts'
import { GET_CATALOG, GET_KEY, LIST, MAX_LISTED, OFFER, VERIFY } from './wire.ts'

/** An owner starts a new repository only when the last one is damaged or deleted. */
const MAX_PER_OWNER_AND_APP = 4

/** What a key must be allowed to deploy in order to read or delete a repository. */
export const usesOfCatalog = ({ apps, group, stack }: Catalog): Use[] => apps.map(layer => ({ layer, group, stack }))

export class Holder {
  private readonly offers = new LongRequests<true>()
  private readonly checks = new LongRequests<VerdictOnCopy[]>()

  constructor(
    private readonly context: DataContext,
    private readonly store: RepositoryStore,
    private readonly peers: DataPeers,
    private readonly operations: Operations,
  ) {}

  serve(): void {
    const { context, store, peers, operations } = this
    serveFiles(context, store)
    peers.serve(OFFER, (offer, from) => this.answer(offer, from))
    peers.serve(GET_KEY, (request, from) => this.handOutKey(request, from))
    peers.serve(GET_CATALOG, id => store.get(id)?.statement?.bytes ?? null)
    peers.serve(LIST, async ({ group, app }) => ({
      kept: (group === context.node.labels().group ? await keptData(context) : []).slice(0, LIMITS.layers),
      held: this.of(group, app).map(({ id, catalog, hasFiles, lost }) => ({
        repository: id,
        sequence: catalog.sequence,
        isWhole: hasFiles && lost.length === 0,
      })),
      activities: group === context.node.labels().group ? operations.list().slice(0, LIMITS.layers) : [],
    }))
    peers.serve(VERIFY, async ({ group, app }) => {
      const verify = (): Promise<VerdictOnCopy[]> => operations.own(this.verify(this.of(group, app)))
      return (await this.checks.join(`${group} ${app}`, verify)) ?? null
    })
  }

  private of(group: string, app: string | null): Repository[] {
    const matches = ({ catalog }: Repository): boolean =>
      catalog.group === group && catalog.state !== 'deleted' && (app === null || catalog.apps.includes(app))
    return this.store.all().filter(matches).slice(0, MAX_LISTED)
  }

  private async verify(repositories: readonly Repository[]): Promise<VerdictOnCopy[]> {
    const verdicts: VerdictOnCopy[] = []
    for (const repository of repositories.filter(({ hasFiles }) => hasFiles)) {
      const { failure, ...counts } = await repair(this.context, this.peers, repository, {
        ...this.context,
        isFull: true,
      })
      verdicts.push({ repository: repository.id, ...counts, problem: failure?.message.slice(0, LIMITS.reason) ?? null })
    }
    return verdicts
  }

  private async answer(offer: RequestOf<typeof OFFER>, from: NodeId): Promise<ResponseOf<typeof OFFER>> {
    const { context, store } = this
    const statement = store.open(offer.catalog)
    const { repository: id, sequence } = statement.body
    if (signerOf(statement) !== from) throw new FleetError('unauthorized', 'only its owner may offer a repository')
    if (offer.role !== 'none' && store.get(id) === undefined) await this.assertMayAdd(statement.body, from)
    const take = async (): Promise<true> => {
      if (offer.role === 'none') return store.remove(id).then(() => true)
      const repository = await store.ensure(id)
      if (offer.share !== null) await repository.write('share', offer.share)
      if (offer.role === 'copy')
        await takeCatalog(context, { repository, from: [from], signal: context.signal }, statement)
      else await repository.inTurn(() => repository.accept(statement, 'key').then(() => repository.sweep()))
      return true
    }
    const isDone = await this.offers.join(`${id} ${sequence} ${offer.role}`, () => this.operations.own(take()))
    const held = store.get(id)
    return {
      isDone: isDone === true,
      sequence: held?.hasFiles && held.lost.length === 0 ? held.catalog.sequence : null,
    }
  }

  private async assertMayAdd({ group, app }: Catalog, owner: NodeId): Promise<void> {
    const { node, ledger } = this.context
    if (group !== node.labels().group || !(await ledger.isPlaced(app, owner, true)))
      throw new FleetError('refused', `as far as this host knows, the offering host has no data of ${app}`)
    const held = this.of(group, app).filter(({ statement }) => signerOf(statement!) === owner)
    if (held.length >= MAX_PER_OWNER_AND_APP)
      throw new FleetError(
        'refused',
        `this host holds ${held.length} repositories of ${app} already; see "fleetctl data list ${app}"`,
      )
  }

  private async handOutKey(
    { order, ...request }: RequestOf<typeof GET_KEY>,
    from: NodeId,
  ): Promise<ResponseOf<typeof GET_KEY>> {
    const repository = this.store.get(request.repository)
    if (repository === undefined) return { key: null, share: null }
    const { catalog } = repository
    if (order === null) await this.assertRunsApp(catalog, from)
    else this.assertOrdered(catalog, order, from)
    const [key = null, share = null] = [await repository.read('key'), await repository.read('share')]
    const { audit, directory } = this.context.node
    const text = `gave ${directory.find(from)?.name ?? from} ${key ? 'the' : 'a share of the'} key to the snapshots of ${catalog.app}`
    if ((key ?? share) !== null && from !== this.context.network.self)
      audit.note({ kind: 'data', subject: catalog.app, text })
    return { key, share }
  }

  private assertOrdered(catalog: Catalog, bytes: Uint8Array, from: NodeId): void {
    const { trust, latest } = this.context.node
    const { signers, body } = open(DATA_ORDER, trust.demand().fleet, bytes)
    const source = 'source' in body.action ? body.action.source : null
    if (
      body.node !== from ||
      source?.type !== 'fleet' ||
      source.repository !== catalog.repository ||
      latest() > body.notAfter
    )
      throw new FleetError('unauthorized', 'the order has expired, or is not for that host and repository')
    assertMayUseData(trust.demand().policy, signers, usesOfCatalog(catalog))
  }

  private async assertRunsApp({ group, app }: Catalog, from: NodeId): Promise<void> {
    const { node, ledger, secrets, signal } = this.context
    const isPlaced = group === node.labels().group && (await ledger.isPlaced(app, from))
    const release = isPlaced ? (await ledger.target(app, signal))?.release : undefined
    if (release === undefined || !(await secrets.mayHold(from, Object.values(secretsOf(release)), signal)))
      throw new FleetError('unauthorized', `only a host that is to run ${app} gets the key to its snapshots`)
  }
}
