import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  FleetError,
  isReachable,
  LIMITS,
  type NodeId,
  open,
  SECRET,
  type Secret,
  type Statement,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { RequestOf, ResponseOf } from '../../network/rpc/define.ts'
import { isAuthorized } from './entry.ts'
import type { PeersInit, SecretPeers } from './peers.ts'
import type { SecretStore } from './store.ts'
import { isNewer, newestOf } from './versions.ts'
import { LIST, PAGE_ITEMS, pageOf } from './wire.ts'

/** How many members are queried at once. Querying stops once `ENOUGH_HOLDERS` have reported secrets. */
const BATCH = 16
const ENOUGH_HOLDERS = 5
const TIMEOUT_MS = 6_000
const MAX_PAGES = (4 * LIMITS.storedSecrets) / PAGE_ITEMS

type Signed = Statement<Secret>

export interface Catalog {
  /** Maps each secret's name to its newest statement, which may be a removal. */
  readonly newest: ReadonlyMap<string, Signed>
  /** The names of members that could not be asked. */
  readonly unreachable: readonly string[]
}

export interface CatalogReaderInit extends Pick<PeersInit, 'trust' | 'group'> {
  readonly store: SecretStore
  readonly peers: SecretPeers
}

/**
 * Lists a group's secrets from their verified statements, without fetching values. This host need not be in that group.
 */
export class CatalogReader {
  constructor(private readonly init: CatalogReaderInit) {
    init.peers.serve(LIST, request => this.answer(request))
  }

  /** Collects secret metadata from a group's members. Throws `unavailable` if there are members but none answers. */
  async read(group: string, name: string | null, outer: AbortSignal): Promise<Catalog> {
    const { peers } = this.init
    const signal = timeLimit(TIMEOUT_MS, outer)
    const newest = new Map(this.own(group, name).map(statement => [statement.body.name, statement]))
    const silent = peers.members(group).filter(member => capabilitiesOf(member).holdsSecrets && !isReachable(member))
    const waiting = peers.askable(group)
    let hasAnswer = this.init.group() === group
    let holders = 0
    const ask = async (member: MemberSnapshot): Promise<void> => {
      try {
        if (await this.readFrom(member.id, { group, name, after: '' }, newest, signal)) holders++
        hasAnswer = true
      } catch {
        silent.push(member)
      }
    }
    while (waiting.length > 0 && holders < ENOUGH_HOLDERS) await Promise.all(waiting.splice(0, BATCH).map(ask))
    if (!hasAnswer && silent.length > 0)
      throw new FleetError(
        'unavailable',
        `cannot read the secrets of group ${group}: none of its hosts answers; see "fleetctl members"`,
      )
    return { newest, unreachable: silent.map(member => member.name).sort() }
  }

  /** Merges a peer's list of secrets into `newest`. Returns false if the list is empty. */
  private async readFrom(
    peer: NodeId,
    request: RequestOf<typeof LIST>,
    newest: Map<string, Signed>,
    signal: AbortSignal,
  ): Promise<boolean> {
    const authority = this.init.trust.demand()
    let after = ''
    for (let page = 0; page < MAX_PAGES; page++) {
      const { statements, more } = await this.init.peers.ask(peer, LIST, { ...request, after }, signal)
      for (const bytes of statements) {
        const statement = open(SECRET, authority.fleet, bytes)
        const { group, name } = statement.body
        if (group !== request.group || name <= after)
          throw new FleetError('corrupt', 'a peer sent a malformed list of secrets')
        const known = newest.get(name)
        if (isAuthorized(authority, statement) && (known === undefined || isNewer(statement, known)))
          newest.set(name, statement)
        after = name
      }
      if (!more) break
    }
    return after !== ''
  }

  private answer({ group, name, after }: RequestOf<typeof LIST>): ResponseOf<typeof LIST> {
    const rest = this.own(group, name).filter(({ body }) => body.name > after)
    const statements = pageOf(rest, ({ bytes }) => bytes.byteLength).map(({ bytes }) => bytes)
    return { statements, more: statements.length < rest.length }
  }

  private own(group: string, name: string | null): Signed[] {
    const { store } = this.init
    const histories = name === null ? store.histories(group) : [store.history({ group, name })]
    return histories.flatMap(history => newestOf(history) ?? []).sort((a, b) => (a.body.name < b.body.name ? -1 : 1))
  }
}
