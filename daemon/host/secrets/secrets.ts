import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  type NodeId,
  type SecretDelivery,
  type SecretMatches,
} from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { Audit } from '../../cluster/audit/index.ts'
import { type Catalog, CatalogReader } from './catalog.ts'
import { Comparer } from './compare.ts'
import { openConcealed } from './concealed.ts'
import { type SecretEntry, textOf } from './entry.ts'
import { auditNote, Holder } from './holder.ts'
import { type PeersInit, SecretPeers } from './peers.ts'
import { publish } from './publish.ts'
import { Resolver } from './resolver.ts'
import { SecretStore } from './store.ts'
import { Sync } from './sync.ts'
import { newestOf } from './versions.ts'
import { CERTIFICATE } from './wire.ts'

export interface Secrets {
  /** Fetches the values of these secret versions from this host's disk, or else from its peers. */
  resolve(versions: Readonly<Record<string, Digest>>, signal: AbortSignal): Promise<Record<string, string>>
  /** Returns the value of one of this group's secrets, if it is on this host. The default is its newest version. */
  stored(name: string, version?: Digest): string | undefined
  /** The names of this group's secrets that this host has heard of, including removed ones. */
  names(): string[]
  /** Whether a member may hold all these secret versions. Throws if it does not answer, or this host lacks one. */
  mayHold(node: NodeId, versions: readonly Digest[], signal: AbortSignal): Promise<boolean>
  /** Masks in `text` every secret of the group that this host holds, and those of stacks that were concealed. */
  readonly redact: (text: string) => string
  conceal(storedNames: readonly string[]): Promise<void>
  /** Answers a signed SECRET_COMPARISON, with the help of the group's hosts. */
  compare(group: string, statement: Uint8Array, signal: AbortSignal): Promise<SecretMatches>
  /** Asks a group's hosts for the metadata of all its secrets, or only of the secret `name`. */
  catalog(group: string, name: string | null, signal: AbortSignal): Promise<Catalog>
  /**
   * Sends a secret's new version or removal to the authorized hosts. Throws if no host has stored the entry on disk.
   */
  publish(entry: SecretEntry, signal: AbortSignal): Promise<SecretDelivery[]>
  /** Called once the network is up. */
  start(): void
  linkUp(peer: NodeId): void
  stop(): Promise<void>
}

export interface SecretsInit extends PeersInit {
  readonly dataDir: Pick<DataDir, 'path'> & Partial<Pick<DataDir, 'damage'>>
  readonly audit: Pick<Audit, 'note'>
  readonly log: Logger
}

export async function createSecrets(init: SecretsInit): Promise<Secrets> {
  const { trust, audit, group, now, log } = init
  const dataDir = init.dataDir.path
  const store = new SecretStore({ dataDir, damage: init.dataDir.damage, log })
  const authority = trust.authority()
  if (authority !== undefined) await store.load(authority)

  const { redact, conceal, onStored } = await openConcealed(dataDir, store, log)

  let isOnline = false
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal)
  const peers = new SecretPeers(init)
  const holder = new Holder({ store, peers, trust, audit, group, now, log, onStored })
  const catalog = new CatalogReader({ store, peers, trust, group })
  const comparer = new Comparer({ store, peers, catalog, trust })
  const sync = new Sync({ store, peers, holder, group, log })
  const resolver = new Resolver({ dataDir, store, peers, holder, catalog, group, isOnline: () => isOnline })

  return {
    resolve: (versions, signal) => resolver.resolve(versions, signal),
    stored(name, version = newestOf(store.history({ group: group(), name }))?.id) {
      const { statement, payload } = (version && store.get(version)) ?? {}
      return payload && statement?.body.name === name && statement.body.group === group() ? textOf(payload) : undefined
    },
    names: () => store.histories(group()).map(([first]) => first!.body.name),
    async mayHold(node, versions, signal) {
      const statements = versions.flatMap(version => store.get(version)?.statement ?? [])
      if (statements.length < versions.length) throw new FleetError('not-found', "this host lacks the app's secrets")
      if (statements.length === 0) return true
      const certificate = node === peers.self ? peers.certificate() : await peers.ask(node, CERTIFICATE, null, signal)
      return statements.every(peers.admission(node, certificate))
    },
    redact,
    conceal,
    compare: (ofGroup, statement, signal) => comparer.compare(ofGroup, statement, signal),
    catalog: (ofGroup, name, signal) => catalog.read(ofGroup, name, signal),
    async publish(entry, signal) {
      const deliveries = await publish({ peers, holder, stopping: stopping.signal }, entry, signal)
      // Storing a secret already writes an audit entry, so write one here only if this host did not store the secret.
      if (store.get(entry.statement.id) === undefined) audit.note(auditNote(entry))
      return deliveries
    },
    start() {
      isOnline = true
      sync.start()
    },
    linkUp: peer => sync.linkUp(peer),
    async stop() {
      stopping.abort()
      await sync.stop()
      await store.close()
    },
  }
}
