import {
  type Digest,
  FleetError,
  type NodeId,
  type Secret,
  type Statement,
  secretArguments,
  secretTitle,
  toFleetError,
} from '../../../protocol/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { CatalogReader } from './catalog.ts'
import { textOf } from './entry.ts'
import type { Holder } from './holder.ts'
import type { SecretPeers } from './peers.ts'
import { type SecretStore, versionsInSlots } from './store.ts'
import { isRemoval, newestOf } from './versions.ts'

/** How many members are queried at once. */
const BATCH = 4
const TIMEOUT_MS = 6_000
/** The delays between fetch retries. A fetch can fail at first because peers do not yet know a newly joined host. */
const RETRY_MS = [250, 750]

export interface ResolverInit {
  readonly dataDir: string
  readonly store: SecretStore
  readonly peers: SecretPeers
  readonly holder: Holder
  readonly catalog: CatalogReader
  readonly group: () => string
  /** False until the daemon has rejoined its fleet. */
  readonly isOnline: () => boolean
}

/** The outcome of asking the group's members for one version of a secret. */
interface Search {
  isWithheld: boolean
  failure: string | undefined
}

/** Looks up the secret values that a release needs, on disk or else from peers. */
export class Resolver {
  constructor(private readonly init: ResolverInit) {}

  async resolve(versions: Readonly<Record<string, Digest>>, signal: AbortSignal): Promise<Record<string, string>> {
    const values: [string, string][] = []
    for (const [name, version] of Object.entries(versions)) values.push([name, await this.value(name, version, signal)])
    return Object.fromEntries(values)
  }

  private async value(name: string, version: Digest, signal: AbortSignal): Promise<string> {
    const { store, group, isOnline, dataDir } = this.init
    if (store.get(version) === undefined) await this.fetch(name, version, signal)
    const entry = store.get(version)
    if (entry?.payload == null) throw this.removed(name, version, newestOf(store.history({ group: group(), name })))
    const { body } = entry.statement
    // After a host changes group, only releases already in its slots may use the old group's secrets.
    const isForUs = !isOnline() || body.group === group() || (await versionsInSlots(dataDir)).has(version)
    if (body.name === name && isForUs) return textOf(entry.payload)
    throw new FleetError(
      'refused',
      `the release needs secret ${secretTitle(name)} of group ${group()}, but refers to secret ${secretTitle(body.name)} of group ${body.group}; deploy the app again for group ${group()}`,
    )
  }

  private async fetch(name: string, version: Digest, outer: AbortSignal): Promise<void> {
    if (!this.init.isOnline())
      throw new FleetError(
        'unavailable',
        `${titleOf(name, version)} is not on this host's disk; it will be fetched once the host has rejoined its fleet`,
      )
    const signal = timeLimit(TIMEOUT_MS, outer)
    let search = await this.search(version, signal)
    for (const delay of RETRY_MS) {
      if (search === undefined || search.failure === undefined || search.isWithheld) break
      await pause(delay, signal)
      if (!signal.aborted) search = await this.search(version, signal)
    }
    if (search !== undefined) throw await this.explain(name, version, search, signal)
  }

  /** Tries to fetch a version from the group's members. Returns undefined on success, or else why it failed. */
  private async search(version: Digest, signal: AbortSignal): Promise<Search | undefined> {
    const { store, peers, holder, group } = this.init
    const search: Search = { isWithheld: false, failure: undefined }
    const ask = async ({ id, name }: { readonly id: NodeId; readonly name: string }): Promise<void> => {
      try {
        const { withheld } = await holder.fetch(id, [version], { isPinned: true, signal })
        search.isWithheld ||= withheld.includes(version)
      } catch (error) {
        search.failure = `fetching the secret from ${name} failed: ${toFleetError(error).message.slice(0, 256)}`
      }
    }
    const waiting = peers.askable(group())
    while (waiting.length > 0 && store.get(version) === undefined && !signal.aborted)
      await Promise.all(waiting.splice(0, BATCH).map(ask))
    return store.get(version) === undefined ? search : undefined
  }

  private async explain(name: string, version: Digest, search: Search, signal: AbortSignal): Promise<FleetError> {
    const { store, catalog } = this.init
    const group = this.init.group()
    const title = titleOf(name, version)
    if (search.isWithheld)
      return new FleetError(
        'unauthorized',
        `this host is not authorized to hold ${title}: it did not join with an invite for group ${group}; run "fleetctl secret set ${secretArguments(name, group)} --allow-host HOST" and deploy again, or join with a token from "fleetctl invite --group ${group}"`,
      )
    const { newest, unreachable } = await catalog.read(group, name, signal)
    const current = newest.get(name)
    const known = [...store.history({ group, name }), current]
    if (known.some(statement => statement !== undefined && isRemoval(statement)))
      return this.removed(name, version, current)
    const absent = unreachable.length > 0 ? `${unreachable.slice(0, 5).join(', ')} cannot be reached` : undefined
    const cause = search.failure ?? absent
    const advice = this.advice(name, version, current)
    const ifOffline =
      isReplaced(version, current) || this.init.peers.members(group).length > 1
        ? ''
        : 'connect this host if it is offline, or '
    return new FleetError(
      cause === undefined ? 'not-found' : 'unavailable',
      cause === undefined
        ? `no host of group ${group} holds ${title}; ${ifOffline}${advice}`
        : `no reachable host of group ${group} holds ${title} (${cause}); start a host that has the secret, or ${advice}`,
    )
  }

  private removed(name: string, version: Digest, current: Statement<Secret> | undefined): FleetError {
    return new FleetError('not-found', `${titleOf(name, version)} was removed; ${this.advice(name, version, current)}`)
  }

  private advice(name: string, version: Digest, current: Statement<Secret> | undefined): string {
    return isReplaced(version, current)
      ? "deploy the app again to use the secret's current value"
      : `run "fleetctl secret set ${secretArguments(name, this.init.group())}" and deploy again`
  }
}

const titleOf = (name: string, version: Digest): string =>
  `secret ${secretTitle(name)} (version ${version.slice(0, 12)})`
const isReplaced = (version: Digest, current: Statement<Secret> | undefined): boolean =>
  current !== undefined && current.id !== version && !isRemoval(current)
