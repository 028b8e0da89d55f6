import { isIPv4 } from 'node:net'
import type { Answer, Question } from 'dns-packet'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { isReachable, type Random } from '../../../protocol/index.ts'
import type { PrivateNames } from '../../host/private-network/index.ts'
import { hostsOf } from '../../host/services/index.ts'
import { rankedInstances } from './subset.ts'

export const ZONE = 'fleet'
/** The TTL of every record. It is zero because answers change with health, so resolvers must not cache them. */
const TTL = 0
/**
 * The maximum number of records in a response, which bounds the work for one query. This many addresses fit into the
 * 4,800 bytes that musl reads over TCP.
 */
const MAX_ANSWERS = 256

/**
 * Names that have subdomains but no records. They get an empty answer, because NXDOMAIN would tell a resolver that
 * nothing exists below them (RFC 8020).
 */
const BRANCHES = new Set(['', 'node', 'service', '_tcp.service', '_udp.service', 'stack', 'instance'])

/** Response codes of RFC 1035, 4.1.1. */
export const RCODE = { ok: 0, malformed: 1, failed: 2, unknown: 3, notImplemented: 4, refused: 5 } as const

export interface DnsResult {
  readonly rcode: number
  readonly answers: readonly Answer[]
  /** The same records as `answers`, in priority order. If a response is too large, records are dropped from the end. */
  readonly ranked?: readonly Answer[]
  readonly additionals: readonly Answer[]
  /** Holds the SOA record in a negative answer (RFC 2308). */
  readonly authorities: readonly Answer[]
}

/** The zone's SOA record. Its `minimum` of 0 disables negative caching. */
const SOA: Answer = {
  type: 'SOA',
  name: ZONE,
  ttl: TTL,
  data: {
    mname: `ns.${ZONE}`,
    rname: `hostmaster.${ZONE}`,
    serial: 1,
    refresh: 3600,
    retry: 600,
    expire: 86_400,
    minimum: TTL,
  },
}
const none = (rcode: number): DnsResult => ({ rcode, answers: [], additionals: [], authorities: [SOA] })

interface Lookup {
  readonly question: Question
  readonly members: readonly MemberSnapshot[]
  readonly random: Random
  readonly self: string
  readonly names: PrivateNames | undefined
  /** The group to search. If undefined, the whole fleet is searched. */
  readonly group?: string
}

/**
 * Answers one DNS question. Names are case-insensitive (RFC 4343). `self`, this node's id, determines which instances
 * are returned when a service has too many for one response.
 */
export function answer(
  question: Question,
  members: readonly MemberSnapshot[],
  random: Random,
  self = '',
  names?: PrivateNames,
): DnsResult {
  const name = question.name.replace(/\.$/, '')
  if (name.toLowerCase() === ZONE)
    return question.type === 'SOA' ? { ...none(RCODE.ok), answers: [SOA], authorities: [] } : none(RCODE.ok)
  const labels = below(ZONE, name)
  if (labels === undefined) return { ...none(RCODE.refused), authorities: [] }
  const lookup = { question, members, random, self, names }
  // Try every way to parse the name: group and node names may contain dots, and a group may be called `node`.
  const results = [
    ofLabels(labels, lookup),
    ...groupsIn(labels, members).map(group => ofLabels(below(group, labels)!, { ...lookup, group })),
  ]
  const found = results.find(({ answers }) => answers.length > 0) ?? results.find(({ rcode }) => rcode === RCODE.ok)
  return found ?? none(groupsOf(members).some(group => below(labels, group) !== undefined) ? RCODE.ok : RCODE.unknown)
}

/** Strips the domain `parent` from a name. Returns '' for `parent` itself, and undefined for a name outside it. */
function below(parent: string, name: string): string | undefined {
  if (!`.${name}`.toLowerCase().endsWith(`.${parent}`.toLowerCase())) return undefined
  return name.slice(0, -parent.length - 1)
}

/** Finds the groups whose names are a suffix of `labels`. If two differ only in case, an exact match wins. */
function groupsIn(labels: string, members: readonly MemberSnapshot[]): readonly string[] {
  const groups = groupsOf(members).filter(group => below(group, labels) !== undefined)
  const exact = groups.filter(group => labels.endsWith(group))
  return groups.filter(group => !exact.some(other => other !== group && other.length === group.length))
}

function groupsOf(members: readonly MemberSnapshot[]): readonly string[] {
  const groups = knownGroups.get(members) ?? [
    ...new Set(members.filter(({ status }) => status !== 'left').map(({ group }) => group)),
  ]
  knownGroups.set(members, groups)
  return groups
}
const knownGroups = new WeakMap<readonly MemberSnapshot[], readonly string[]>()

/** Answers a query for `asked`, a name whose zone and group suffixes have been removed. */
function ofLabels(asked: string, lookup: Lookup): DnsResult {
  const labels = asked.toLowerCase()
  if (BRANCHES.has(labels)) return none(RCODE.ok)
  const node = below('node', labels)
  if (node !== undefined) return ofNode(node, lookup)
  if (/\.(stack|instance)$/.test(labels) && lookup.group === undefined) return ofPrivateName(labels, lookup)
  // The ingress asks for two services at once while a rollout moves a URL from one to the other.
  const either = /^([a-z0-9-]+)\._or\.([a-z0-9-]+)\.service$/.exec(labels)?.slice(1)
  if (either !== undefined && lookup.question.type === 'SRV') return ofServices(either, 'tcp', lookup)
  const [, strict, protocol, plain] = /^(?:_([a-z0-9-]+)\._(tcp|udp)|([a-z0-9-]+))\.service$/.exec(labels) ?? []
  const service = strict ?? plain
  return service === undefined ? none(RCODE.unknown) : ofServices([service], protocol, lookup)
}

/** Answers `APP.STACK.stack`, `instances.APP.STACK.stack` and `10-48-1-18.instance`. */
function ofPrivateName(labels: string, { question: { name, type }, names }: Lookup): DnsResult {
  const own = /^([\d-]+)\.instance$/.exec(labels)?.[1]?.replaceAll('-', '.')
  const instances = labels.startsWith('instances.')
    ? names?.lookUp(labels.slice('instances.'.length))?.instances
    : undefined
  const stable = names?.lookUp(labels)?.address
  const addresses = own !== undefined && isIPv4(own) && names ? [own] : (instances ?? (stable && [stable]))
  if (!addresses) return none(/^[^.]+\.stack$/.test(labels) ? RCODE.ok : RCODE.unknown)
  return some(addresses.flatMap(v4 => addressesOf(name, type, { v4, v6: undefined })))
}

function ofNode(node: string, { question: { name: asked, type }, members, group }: Lookup): DnsResult {
  const present = members.filter(member => isReachable(member) && member.group === (group ?? member.group))
  const found = present.filter(({ name, id }) => name.toLowerCase() === node || id.toLowerCase() === node)
  // Avoid NXDOMAIN for a name with subdomains, such as `eu.node.fleet` when a member is named `web.eu`.
  if (found.length === 0)
    return none(present.some(({ name }) => name.toLowerCase().endsWith(`.${node}`)) ? RCODE.ok : RCODE.unknown)
  const answers = found.flatMap((member): Answer[] =>
    type === 'TXT'
      ? [{ type, name: asked, ttl: TTL, data: textOf(member) }]
      : addressesOf(asked, type, hostsOf(member.addresses)),
  )
  return some(answers)
}

function ofServices(services: readonly string[], protocol: string | undefined, lookup: Lookup): DnsResult {
  const { question, members, random, self, group, names } = lookup
  const { name, type } = question
  const all = services
    .flatMap(service => rankedInstances(members, service, self))
    .filter(
      instance =>
        instance.protocol === (protocol ?? instance.protocol) &&
        instance.group === (group ?? instance.group) &&
        (instance.address === undefined || instance.group === names?.group()),
    )
  // A private service has one address, which stays while its instances come and go.
  const isPrivate =
    type !== 'SRV' && (group ?? names?.group()) === names?.group() && all.every(each => each.address !== undefined)
  const stable = isPrivate ? names?.lookUp(`${services[0]}.service`) : undefined
  if (stable !== undefined) return some(addressesOf(name, type, { v4: stable.address, v6: undefined }))
  // Only an unknown service gets NXDOMAIN. A service whose instances are all unhealthy gets an empty answer.
  if (all.length === 0) return none(RCODE.unknown)
  const ranked: Answer[] = []
  const additionals: Answer[] = []
  for (const { available, addresses, node, port, weight, address } of all) {
    if (ranked.length === MAX_ANSWERS) break
    if (!available) continue
    const hosts = { v4: addresses.find(host => !host.includes(':')), v6: addresses.find(host => host.includes(':')) }
    if (type === 'SRV') {
      // Use the node id in the SRV target, because node names need not be unique.
      const target = address === undefined ? `${node}.node.${ZONE}` : `${address.replaceAll('.', '-')}.instance.${ZONE}`
      ranked.push({ type, name, ttl: TTL, data: { priority: 0, weight, port, target } })
      additionals.push(...addressesOf(target, 'A', hosts), ...addressesOf(target, 'AAAA', hosts))
    } else ranked.push(...addressesOf(name, type, hosts))
  }
  return { ...some(random.shuffle([...ranked])), ranked, additionals }
}

function some(answers: readonly Answer[]): DnsResult {
  return answers.length === 0
    ? none(RCODE.ok)
    : { rcode: RCODE.ok, answers: answers.slice(0, MAX_ANSWERS), additionals: [], authorities: [] }
}

function addressesOf(
  name: string,
  type: Question['type'],
  { v4, v6 }: { readonly v4: string | undefined; readonly v6: string | undefined },
): Answer[] {
  const host = type === 'A' ? v4 : type === 'AAAA' ? v6 : undefined
  return host === undefined ? [] : [{ type: type as 'A' | 'AAAA', name, ttl: TTL, data: host }]
}

/** The TXT record of a member: `key=value` strings (RFC 1464), each cut to the limit of 255 bytes. */
function textOf({
  id,
  status,
  class: nodeClass,
  zone,
  group,
  health,
  taint,
  drained,
  layers,
}: MemberSnapshot): string[] {
  const pairs = { id, status, class: nodeClass, zone, group, health, taint: taint.join(','), drained: drained ?? '' }
  const versions = layers.map(({ layer, version }) => [`layer.${layer}`, version ?? ''] as const)
  return [...Object.entries(pairs), ...versions].map(([key, value]) => `${key}=${value}`.slice(0, 255))
}
