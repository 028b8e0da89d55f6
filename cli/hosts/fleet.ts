import { resolve } from 'node:path'
import type { Info } from '../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../protocol/errors.ts'
import type { ApiClient } from '../connection/client.ts'
import {
  changeContexts,
  findContext,
  hostsOf,
  type NamedContext,
  readContexts,
  withHosts,
} from '../connection/contexts/store.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { KEY_IN_VARIABLE } from '../trust/keys/source.ts'

/** A fleet's id, and an API client for one of its daemons. */
export interface Fleet {
  readonly id: string
  readonly client: ApiClient
}

/** A host named on the command line, with its daemon's info if it runs one. */
interface Surveyed {
  readonly host: { readonly client: ApiClient }
  readonly info: Info | undefined
}

const NEW_FLEET = 'to create another fleet, pass --new-fleet NAME'

/**
 * Picks the host through which to reach the fleet: the one that sees the most live members, provided that it sees at
 * least `minAlive`. This avoids a host that accepted an invite but never connected, and so sees only itself.
 */
export async function memberAmong(
  hosts: readonly Surveyed[],
  fleet?: string,
  minAlive = 1,
): Promise<Fleet | undefined> {
  const id = fleet ?? hosts.find(({ info }) => info?.fleet != null)?.info?.fleet
  if (id == null) return undefined
  const members = await Promise.all(
    hosts
      .filter(({ info }) => info?.fleet === id)
      .map(async ({ host: { client } }) => {
        const { members } = await client.call('GET /v1/members')
        return { client, alive: members.filter(({ status }) => status === 'alive').length }
      }),
  )
  const [best] = members.sort((a, b) => b.alive - a.alive)
  return best !== undefined && best.alive >= minAlive ? { id, client: best.client } : undefined
}

/**
 * Finds the fleet that an earlier run created with the same --new-fleet name. Throws `conflict` if that name belongs to
 * the saved context of another fleet.
 */
export async function resumedFleet(
  { terminal }: Context,
  hosts: readonly Surveyed[],
  name: string,
): Promise<Fleet | undefined> {
  const saved = findContext(readContexts(terminal.env), name)
  if (saved === undefined) return undefined
  const fleet = saved.fleet === undefined ? undefined : await memberAmong(hosts, saved.fleet)
  if (fleet !== undefined) return fleet
  throw new FleetError(
    'conflict',
    `context ${name} exists already, so no fleet was created; pass --context ${name} to add the hosts to that context's fleet, choose another name, or run "fleetctl context rm ${name}"`,
  )
}

/**
 * Returns the fleet selected by the command line, or undefined if none is selected. Throws if the selected fleet is
 * unreachable.
 */
export async function selectedFleet(context: Context, hosts: readonly Surveyed[]): Promise<Fleet | undefined> {
  const { selection } = context
  const expected = selection.source === 'address' ? undefined : selection.context?.fleet
  // If the selected daemon is on one of the hosts being added, reuse that connection instead of logging in again.
  const { client } = hosts.find(({ host }) => host.client.address === context.client.address)?.host ?? context
  try {
    return await fleetAt(client, selection, expected)
  } catch (error) {
    // The daemon in the saved context is down or was reinstalled. Try to reach the same fleet through one of the hosts
    // being added, and then through the context's other hosts.
    const listed = expected === undefined ? undefined : await memberAmong(hosts, expected, 2)
    if (listed !== undefined) return listed
    if (client === context.client || selection.fallbacks.length === 0) throw error
    return fleetAt(context.client, selection, expected)
  }
}

async function fleetAt(
  client: ApiClient,
  selection: Context['selection'],
  expected: string | undefined,
): Promise<Fleet | undefined> {
  const what =
    selection.source === 'named' || selection.source === 'current' ? `context ${selection.context!.name}` : ''
  const { fleet } = await client.call('GET /v1/info').catch((thrown: unknown) => {
    const { code, message, detail } = toFleetError(thrown)
    // If the daemon on the default local socket is stopped or inaccessible to the user, act as if no fleet was
    // selected.
    if (selection.source === 'local' && (detail.stopped === true || detail.forbidden === true)) return { fleet: null }
    throw new FleetError(
      code,
      `cannot reach the fleet${what && ` of ${what}`}, so no host was added: ${message}; select a different member with --api; ${NEW_FLEET}`,
      { detail: { more: detail.more } },
    )
  })
  if (fleet === null && selection.source === 'local') return undefined
  if (fleet !== null && (expected === undefined || fleet === expected)) return { id: fleet, client }
  const found = fleet === null ? 'no fleet' : `fleet ${short(fleet)}`
  throw new FleetError(
    'refused',
    `the daemon at ${client.address} belongs to ${found}${expected === undefined ? '' : `, but ${what} is for fleet ${short(expected)}`}; select a member of the intended fleet with --api; ${NEW_FLEET}`,
  )
}

/** Saves the fleet as the current context, and returns the context's name. */
export function saveContext({ terminal: { env }, keyFile }: Context, fleet: Fleet, wanted: string | undefined): string {
  const all = readContexts(env)
  const known = Object.keys(all.contexts).find(name => all.contexts[name]!.fleet === fleet.id)
  const name = wanted ?? known ?? (findContext(all, 'default') === undefined ? 'default' : `fleet-${short(fleet.id)}`)
  const key = keyFile === KEY_IN_VARIABLE ? undefined : resolve(keyFile)
  const saved: NamedContext = findContext(all, name) ?? { api: fleet.client.address, key, fleet: fleet.id }
  changeContexts(env, ({ contexts }) => ({ current: name, contexts: { ...contexts, [name]: saved } }))
  return name
}

/**
 * Adds members to the context that the command used or saved. If --api selected the fleet, that is the first context
 * that is known to be for it.
 */
export function rememberHosts(
  { terminal: { env }, selection }: Context,
  { id }: Fleet,
  saved: string | undefined,
  addresses: readonly string[],
): void {
  const all = readContexts(env)
  const used = selection.source === 'address' ? undefined : selection.context?.name
  const name = saved ?? used ?? Object.keys(all.contexts).find(each => all.contexts[each]!.fleet === id)
  const before = name === undefined ? undefined : findContext(all, name)
  if (before === undefined) return
  const known = hostsOf(before)
  const added = addresses.filter(address => !known.some(({ api }) => api === address)).map(api => ({ api }))
  if (added.length === 0) return
  const after = withHosts({ ...before, fleet: id }, [...known, ...added])
  changeContexts(env, ({ contexts }) => ({ contexts: { ...contexts, [name!]: after } }))
}
