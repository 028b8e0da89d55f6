import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { mayBeToken, notAFile } from '../../../protocol/identity/key-material.ts'
import type { Context } from '../../context.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { assertEndpoint } from '../client.ts'
import { localAddress } from './select.ts'
import {
  assertContextName,
  changeContexts,
  findContext,
  hostsOf,
  LOCAL,
  type NamedContext,
  readContexts,
  requireContext,
  type SavedHost,
  withHosts,
} from './store.ts'

type Row = NamedContext & { readonly name: string; readonly current: boolean }

const COLUMNS: readonly TableColumn<Row>[] = [
  { head: 'NAME', cell: ({ name }) => name },
  { head: 'CURRENT', cell: ({ current }) => (current ? { text: 'yes', tint: 'green' } : '') },
  { head: 'API', cell: ({ api }) => api },
  { head: 'FALLBACKS', cell: ({ fallbacks = [] }) => fallbacks.map(({ api }) => api).join(','), spare: true },
  { head: 'KEY', cell: ({ key }) => key ?? '', spare: true },
]

export async function list(context: Context): Promise<void> {
  const { env } = context.terminal
  const { current = LOCAL, contexts } = readContexts(env)
  const rows = Object.entries({ [LOCAL]: { api: localAddress(env) }, ...contexts }).map(
    ([name, each]): Row => ({ name, current: name === current, ...each }),
  )
  if (context.json) context.emit({ contexts: rows })
  else context.print(tableFor(context, COLUMNS, rows))
}

export async function use(context: Context, name: string): Promise<void> {
  changeContexts(context.terminal.env, all => {
    if (name !== LOCAL) requireContext(all, name)
    return { current: name === LOCAL ? undefined : name }
  })
  context.show({ current: name }, () => `the current context is ${name}`)
  warnIfOverridden(context)
}

export function warnIfOverridden({ terminal, json }: Context): void {
  const variable = ['FLEETCTL_API', 'FLEETCTL_CONTEXT', 'FLEETD_DATA_DIR'].find(name => terminal.env[name])
  if (variable !== undefined && !json)
    terminal.stderr.write(`warning: ${variable} is set and overrides the current context; unset it\n`)
}

function addressOf({ options: { api } }: Context, what: string): string {
  if (api === undefined)
    throw new FleetError('bad-input', `${what} needs an address; give one, as in --api ssh://root@alpha`)
  return api.startsWith('unix:') ? `unix:${resolve(api.slice('unix:'.length))}` : api
}

/** Reads a host from command-line flags. Ignores environment variables, which may refer to another fleet. */
async function givenHost(context: Context, what: string): Promise<SavedHost> {
  const { apiTokenFile, apiFingerprint } = context.options
  const api = addressOf(context, what)
  await assertEndpoint({ address: api, fingerprint: apiFingerprint })
  if (apiTokenFile !== undefined && mayBeToken(apiTokenFile) && !existsSync(apiTokenFile))
    throw new FleetError('bad-input', notAFile('--api-token-file', 'token'))
  return { api, tokenFile: apiTokenFile && resolve(apiTokenFile), fingerprint: apiFingerprint }
}

export async function add(context: Context, name: string): Promise<void> {
  const { key } = context.options
  assertContextName(name)
  const saved: NamedContext = { ...(await givenHost(context, `context ${name}`)), key: key && resolve(key) }
  changeContexts(context.terminal.env, all => {
    const before = findContext(all, name)
    if (before !== undefined)
      throw new FleetError(
        'conflict',
        `context ${name} already exists and points to ${before.api}; remove it first: fleetctl context rm ${name}`,
      )
    return { contexts: { ...all.contexts, [name]: saved } }
  })
  context.show({ name, ...saved }, () => `added context ${name}; to make it current: fleetctl context use ${name}`)
}

/** Appends a host, or updates the settings of one that the context has. */
export async function addHost(context: Context, name: string): Promise<void> {
  const host = await givenHost(context, 'the host to add')
  changeHosts(context, name, hosts =>
    hosts.some(({ api }) => api === host.api)
      ? hosts.map(each => (each.api === host.api ? host : each))
      : [...hosts, host],
  )
}

export async function rmHost(context: Context, name: string): Promise<void> {
  const address = addressOf(context, 'the host to remove')
  changeHosts(context, name, hosts => {
    const kept = hosts.filter(({ api }) => api !== address)
    if (kept.length === hosts.length)
      throw new FleetError('not-found', `context ${name} has no host ${address}; choose one of: ${listed(hosts)}`)
    if (kept.length === 0)
      throw new FleetError(
        'refused',
        `${address} is the only host of context ${name}; add another first, or run "fleetctl context rm ${name}"`,
      )
    return kept
  })
}

const listed = (hosts: readonly SavedHost[]): string => hosts.map(({ api }) => api).join(', ')

function changeHosts(context: Context, name: string, change: (hosts: SavedHost[]) => SavedHost[]): void {
  if (name === LOCAL) throw new FleetError('bad-input', `the context ${LOCAL} is built in and cannot be changed`)
  const { env } = context.terminal
  const before = requireContext(readContexts(env), name)
  const hosts = change(hostsOf(before))
  const saved = withHosts(before, hosts)
  changeContexts(env, ({ contexts }) => ({ contexts: { ...contexts, [name]: saved } }))
  context.show({ name, ...saved }, () => `context ${name} uses ${listed(hosts)}`)
}

export async function rm(context: Context, name: string): Promise<void> {
  if (name === LOCAL) throw new FleetError('bad-input', `the context ${LOCAL} is built in and cannot be removed`)
  let wasCurrent = false
  changeContexts(context.terminal.env, all => {
    requireContext(all, name)
    wasCurrent = all.current === name
    const { [name]: _, ...contexts } = all.contexts
    return { contexts, current: wasCurrent ? undefined : all.current }
  })
  context.show(
    { removed: name },
    () => `removed context ${name}${wasCurrent ? `; the current context is now ${LOCAL}` : ''}`,
  )
}
