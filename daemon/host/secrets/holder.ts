import type { Logger } from 'pino'
import {
  assertNotFromTheFuture,
  type Digest,
  FleetError,
  idOf,
  type NodeId,
  secretTitle,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Audit, NewAuditEntry } from '../../cluster/audit/index.ts'
import type { RequestOf, ResponseOf } from '../../network/rpc/define.ts'
import { entryOf, openStatement, type SecretEntry, sizeOf } from './entry.ts'
import type { PeersInit, SecretPeers } from './peers.ts'
import type { SecretStore } from './store.ts'
import { CERTIFICATE, FETCH, type PackedEntry, pageOf, STORE } from './wire.ts'

export interface HolderInit extends Pick<PeersInit, 'trust' | 'group' | 'now'> {
  readonly store: SecretStore
  readonly peers: SecretPeers
  readonly audit: Pick<Audit, 'note'>
  readonly log: Logger
  readonly onStored: (entry: SecretEntry) => void
}

export const pack = ({ statement, payload }: SecretEntry): PackedEntry => [statement.bytes, payload]

export function auditNote({ statement: { id, body, signers }, payload }: SecretEntry): NewAuditEntry {
  return {
    kind: 'secret',
    subject: body.group,
    by: signers.join(' ').slice(0, 512),
    text: `secret ${secretTitle(body.name)} of group ${body.group} was ${payload === null ? 'removed' : 'set'}`,
    detail: { secret: body.name, version: id },
  }
}

/** Stores the secrets that peers send to this host, and serves them to authorized peers. */
export class Holder {
  constructor(private readonly init: HolderInit) {
    init.peers.serve(CERTIFICATE, () => init.peers.certificate())
    init.peers.serve(FETCH, (request, from) => this.handOut(from, request))
    init.peers.serve(STORE, async packed => {
      await this.accept(this.open(packed))
      return null
    })
  }

  /** Durably stores an entry that an operator has just submitted, or throws. */
  async accept(entry: SecretEntry): Promise<void> {
    assertNotFromTheFuture(entry.statement, this.init.now())
    if (!(await this.store(entry)))
      throw new FleetError(
        'conflict',
        `cannot store this change because secret ${secretTitle(entry.statement.body.name)} was removed with a later timestamp than the change; run the command again to get a new timestamp`,
      )
  }

  /**
   * Fetches these secret versions from a peer and stores them. Set `isPinned` if a release requires the versions: they
   * are then accepted even if their timestamps are ahead of this host's clock.
   */
  async fetch(
    peer: NodeId,
    versions: readonly Digest[],
    { isPinned, signal }: { readonly isPinned: boolean; readonly signal: AbortSignal },
  ): Promise<{ readonly received: readonly Digest[]; readonly withheld: readonly Digest[] }> {
    const { peers, now, log } = this.init
    const request = { certificate: peers.certificate(), versions: [...versions] }
    const { entries, withheld } = await peers.ask(peer, FETCH, request, signal)
    const asked = entries.filter(([statement]) => versions.includes(idOf(statement)))
    for (const packed of asked) {
      signal.throwIfAborted()
      try {
        const entry = this.open(packed)
        if (!isPinned) assertNotFromTheFuture(entry.statement, now())
        await this.store(entry)
      } catch (error) {
        // Skip a rejected entry, so that it does not block the remaining entries.
        if (isPinned || !['unauthorized', 'refused', 'too-large'].includes(toFleetError(error).code)) throw error
        log.warn({ err: error, peer }, 'rejected a secret from a peer')
      }
    }
    return { received: asked.map(([statement]) => idOf(statement)), withheld }
  }

  private open([statement, payload]: PackedEntry): SecretEntry {
    return entryOf(openStatement(this.init.trust.demand(), statement), payload)
  }

  /**
   * Stores a change to a secret, if this host is authorized to hold it. Returns false if the secret was removed after
   * the change was signed.
   */
  private async store(entry: SecretEntry): Promise<boolean> {
    const { store, peers, trust, group, audit, onStored } = this.init
    const { body } = entry.statement
    const concernsUs = body.group === group() || store.history(body).length > 0
    if (!concernsUs || !peers.ownAdmission()(entry.statement))
      throw new FleetError(
        'unauthorized',
        `this host is not authorized to hold secret ${secretTitle(body.name)} of group ${body.group}`,
      )
    const { signers } = entry.statement
    const isByOperator = trust.demand().chain.some(({ body }) => signers.some(key => body.operators.includes(key)))
    const outcome = await store.add(entry, !isByOperator)
    if (outcome === 'stored') {
      audit.note(auditNote(entry))
      onStored(entry)
    }
    return outcome !== 'removed'
  }

  private handOut(from: NodeId, { certificate, versions }: RequestOf<typeof FETCH>): ResponseOf<typeof FETCH> {
    const mayHold = this.init.peers.admission(from, certificate)
    const held = versions.flatMap(version => this.init.store.get(version) ?? [])
    const allowed = held.filter(({ statement }) => mayHold(statement))
    return {
      entries: pageOf(allowed, sizeOf).map(pack),
      withheld: held.filter(entry => !allowed.includes(entry)).map(({ statement }) => statement.id),
    }
  }
}
