import { isIPv4 } from 'node:net'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type Address,
  FleetError,
  isReachable,
  type ServiceInstance,
  withoutSuperseded,
} from '../../../protocol/index.ts'
import { mapInTurns, sortInTurns } from '../../base/turns.ts'
import { endpointOf } from '../../network/index.ts'

export const ipAddressesOf = (addresses: readonly Address[]): string[] =>
  addresses.flatMap(address => hostOf(address) ?? [])

/** The first IPv4 and the first IPv6 address that a member advertises. */
export function hostsOf(addresses: readonly Address[]): {
  readonly v4: string | undefined
  readonly v6: string | undefined
} {
  const hosts = ipAddressesOf(addresses)
  return { v4: hosts.find(isIPv4), v6: hosts.find(host => host.includes(':')) }
}

/** The IP address in a multiaddr. Undefined for DNS names and relayed addresses. */
function hostOf(address: Address): string | undefined {
  // A fast path for plain IPv4 addresses. Parsing thousands of addresses in full would block the event loop.
  const [, plain, port] = /^\/ip4\/([\d.]+)\/tcp\/([1-9]\d*)$/.exec(address) ?? []
  if (plain !== undefined && isIPv4(plain) && Number(port) <= 65_535) return plain
  if (!/^\/ip[46]\//.test(address)) return undefined
  try {
    return endpointOf(address).host
  } catch (error) {
    if (error instanceof FleetError) return undefined
    throw error
  }
}

/** Whether an instance should get traffic: its member is up, and the service is healthy and not about to stop. */
export const isAvailable = ({
  status,
  health,
  weight,
}: Pick<ServiceInstance, 'status' | 'health' | 'weight'>): boolean =>
  isReachable({ status }) && health === 'passing' && weight > 0

/**
 * Returns all service instances, including unavailable ones. Skips members that have left, or whose name now belongs to
 * another, live member. The result is cached for each member list.
 */
export function instancesOf(members: readonly MemberSnapshot[]): readonly ServiceInstance[] {
  const known = found.get(members) ?? listed(members).flatMap(instancesOn).sort(byServiceAndHost)
  found.set(members, known)
  return known
}
const found = new WeakMap<readonly MemberSnapshot[], readonly ServiceInstance[]>()

/** Like `instancesOf`, but yields to the event loop while it works. */
export async function instancesInTurns(members: readonly MemberSnapshot[]): Promise<readonly ServiceInstance[]> {
  if (!found.has(members))
    found.set(members, await sortInTurns((await mapInTurns(listed(members), instancesOn)).flat(), byServiceAndHost))
  return instancesOf(members)
}

type ServiceIndex = Map<string, ServiceInstance[]>
const indexes = new WeakMap<readonly MemberSnapshot[], ServiceIndex>()

function addInstances(index: ServiceIndex, member: MemberSnapshot): ServiceIndex {
  for (const instance of instancesOn(member)) {
    if (!index.has(instance.service)) index.set(instance.service, [])
    index.get(instance.service)!.push(instance)
  }
  return index
}

/** Returns the instances of one service, in no particular order. */
export function instancesOfService(members: readonly MemberSnapshot[], service: string): readonly ServiceInstance[] {
  if (!indexes.has(members)) indexes.set(members, listed(members).reduce(addInstances, new Map()))
  return indexes.get(members)!.get(service) ?? []
}

/** Builds the index for `instancesOfService` in advance, yielding to the event loop between batches. */
export async function indexServices(members: readonly MemberSnapshot[]): Promise<void> {
  if (indexes.has(members)) return
  const index: ServiceIndex = new Map()
  await mapInTurns(listed(members), member => addInstances(index, member))
  indexes.set(members, index)
}

const listed = (members: readonly MemberSnapshot[]): MemberSnapshot[] =>
  withoutSuperseded(members).filter(({ status }) => status !== 'left')

const byServiceAndHost = (a: ServiceInstance, b: ServiceInstance): number =>
  order(a.service, b.service) || order(a.nodeName, b.nodeName) || order(a.node, b.node)

/** Returns a member's service instances. Cached per member, since few members change between member lists. */
function instancesOn(member: MemberSnapshot): readonly ServiceInstance[] {
  if (member.services.length === 0) return []
  const known = byMember.get(member)
  if (known !== undefined) return known
  const { id: node, name: nodeName, status, zone, group, tags, taint } = member
  const { v4, v6 } = hostsOf(member.addresses)
  const addresses = [v4, v6].filter(host => host !== undefined)
  const instances = member.services.map(
    ({ name: service, port, protocol, health, weight, address }): ServiceInstance => {
      const available = isAvailable({ status, health, weight })
      return {
        service,
        port,
        protocol,
        ...(address === undefined ? { addresses } : { addresses: [address], address }),
        node,
        nodeName,
        status,
        zone,
        group,
        tags,
        taint,
        health,
        weight,
        available,
      }
    },
  )
  byMember.set(member, instances)
  return instances
}
const byMember = new WeakMap<MemberSnapshot, readonly ServiceInstance[]>()

const order = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

/**
 * Formats instances for Prometheus HTTP service discovery. Includes unhealthy instances, so that they are still
 * scraped.
 */
export function scrapeTargets(
  instances: readonly ServiceInstance[],
): { targets: string[]; labels: Record<string, string> }[] {
  return instances
    .filter(({ protocol, addresses }) => protocol === 'tcp' && addresses.length > 0)
    .map(instance => {
      const host = instance.addresses[0]!
      const labels: Record<string, string> = {
        service: instance.service,
        node: instance.nodeName,
        node_id: instance.node,
        status: instance.status,
        zone: instance.zone,
        group: instance.group,
        health: instance.health,
        weight: String(instance.weight),
      }
      for (const [key, value] of Object.entries(instance.tags))
        labels[`tag_${key.replace(/[^A-Za-z0-9_]/g, '_')}`] = value
      return {
        targets: [`${isIPv4(host) ? host : `[${host}]`}:${instance.port}`],
        labels: Object.fromEntries(Object.entries(labels).map(([key, value]) => [`__meta_fleet_${key}`, value])),
      }
    })
}
