import { resolve } from 'node:path'
import type { Info } from '../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../protocol/errors.ts'
import type { ApiClient } from '../client.ts'
import type { Context } from '../context.ts'
import { changeContexts, findContext, type NamedContext, readContexts } from '../contexts/store.ts'
import { KEY_IN_VARIABLE } from '../key-source.ts'
import { short } from '../text.ts'

/** A fleet, and a daemon of it. */
export interface Fleet {
  readonly id: string
  readonly client: ApiClient
}

/** A listed host, with what its daemon said if it has one. */
interface Surveyed {
  readonly host: { readonly client: ApiClient }
  readonly info: Info | undefined
}

const NEW_FLEET = 'to create another fleet, pass --new-fleet NAME'

export function memberAmong(hosts: readonly Surveyed[], fleet?: string): Fleet | undefined {
  const found = hosts.find(({ info }) => info?.fleet != null && (fleet === undefined || info.fleet === fleet))
  return found && { id: found.info!.fleet!, client: found.host.client }
}

/** The fleet that the command line selects. Undefined only if it selects none, never because one is unreachable. */
export async function selectedFleet(context: Context, hosts: readonly Surveyed[]): Promise<Fleet | undefined> {
  const { client, selection } = context
  const expected = selection.source === 'address' ? undefined : selection.context?.fleet
  const what =
    selection.source === 'named' || selection.source === 'current' ? `context ${selection.context!.name}` : ''
  // A listed member saves a login, and works when the context's own host is down.
  const listed = expected === undefined ? undefined : memberAmong(hosts, expected)
  if (listed !== undefined) return listed
  const { fleet } = await client.call('GET /v1/info').catch((thrown: unknown) => {
    const { code, message, detail } = toFleetError(thrown)
    // A user who may not use the local socket does not operate a fleet through it.
    if (selection.source === 'local' && (detail.stopped === true || detail.forbidden === true)) return { fleet: null }
    throw new FleetError(
      code,
      `cannot reach the fleet${what && ` of ${what}`}, so no host was added: ${message}; name another member with --api, or, ${NEW_FLEET}`,
    )
  })
  if (fleet === null && selection.source === 'local') return undefined
  if (fleet !== null && (expected === undefined || fleet === expected)) return { id: fleet, client }
  const found = fleet === null ? 'no fleet' : `fleet ${short(fleet)}`
  throw new FleetError(
    'refused',
    `the daemon at ${client.address} belongs to ${found}${expected === undefined ? '' : `, and ${what} is for fleet ${short(expected)}`}; name a member with --api, or, ${NEW_FLEET}`,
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
