// Commands that show services and host promises.
import type { HostPromiseView, ServiceInstance } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import type { Tint } from '../output/paint.ts'
import { type TableColumn, tableFor } from '../output/table.ts'
import { stamp } from '../output/text.ts'

const SERVICES_COLUMNS: readonly TableColumn<ServiceInstance>[] = [
  { head: 'SERVICE', cell: instance => instance.service },
  { head: 'NODE', cell: instance => instance.nodeName },
  { head: 'GROUP', cell: instance => instance.group, spare: true },
  { head: 'ADDRESS', cell: ({ addresses, port }) => addresses.map(host => hostPort(host, port)).join(' ') },
  { head: 'PROTOCOL', cell: instance => instance.protocol, wide: true },
  { head: 'ZONE', cell: instance => instance.zone, wide: true },
  { head: 'STATUS', cell: instance => instance.status },
  {
    head: 'HEALTH',
    cell: ({ health, available }) => ({
      text: health,
      tint: available ? 'green' : health === 'failing' ? 'red' : 'dim',
    }),
  },
  { head: 'WEIGHT', cell: instance => String(instance.weight) },
]

const hostPort = (host: string, port: number): string => `${host.includes(':') ? `[${host}]` : host}:${port}`

export async function services(
  context: Context,
  name: string | undefined,
  { group }: { group?: string },
): Promise<void> {
  const query = name === undefined ? {} : { service: name }
  // Filter by group on the client, because older daemons reject a `group` query parameter.
  const all = await context.client.call('GET /v1/services', { query })
  const services = all.services.filter(instance => instance.group === (group ?? instance.group))
  context.show({ services }, () =>
    services.length > 0
      ? tableFor(context, SERVICES_COLUMNS, services)
      : `no member${group === undefined ? '' : ` of group ${group}`} offers ${name === undefined ? 'a service' : name}`,
  )
}

const PROMISE_TINTS: Readonly<Record<HostPromiseView['state'], Tint>> = {
  kept: 'green',
  broken: 'red',
  repairing: 'yellow',
  suspended: 'dim',
  unknown: 'dim',
}

const PROMISES_COLUMNS: readonly TableColumn<HostPromiseView>[] = [
  { head: 'PROMISE', cell: ({ promise }) => promise },
  { head: 'NODE', cell: ({ nodeName }) => nodeName },
  { head: 'STATE', cell: ({ state }) => ({ text: state, tint: PROMISE_TINTS[state] }) },
  // The daemon rounds down to a tenth of a percent, so 100 % means that the promise was never broken.
  { head: 'KEPT', cell: ({ kept }) => (kept === null ? '' : `${(kept * 100).toFixed(1)} %`), align: 'right' },
  { head: 'LAST BROKEN', cell: ({ brokenAt }) => (brokenAt === null ? '' : stamp(brokenAt)), spare: true },
  { head: 'LAST REPAIR', cell: ({ repairedAt }) => (repairedAt === null ? '' : stamp(repairedAt)), wide: true },
  { head: 'WHY', cell: ({ reason }) => reason },
]

/** Runs `fleetctl promises`. Exits with 1 if a host promise is broken or being repaired. */
export async function promises(context: Context, node: string | undefined): Promise<number | undefined> {
  const { promises } = await context.client.call('GET /v1/promises', { query: node === undefined ? {} : { node } })
  context.show({ promises }, () =>
    promises.length === 0
      ? `no promises are configured; define them under "promises" in a host's configuration`
      : tableFor(context, PROMISES_COLUMNS, promises),
  )
  return promises.some(({ state }) => state === 'broken' || state === 'repairing') ? 1 : undefined
}

export async function report(context: Context, name: string, { problem }: { problem?: string }): Promise<void> {
  const body = problem === undefined ? {} : { problem }
  await context.client.call('POST /v1/promises/:name/report', { params: { name }, body })
  context.show({}, () => `promise ${name} is ${problem === undefined ? 'kept' : 'broken'}, as reported`)
}
