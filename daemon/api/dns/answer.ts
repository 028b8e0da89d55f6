import type { Answer, Question } from 'dns-packet'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { isReachable, type Random } from '../../../protocol/index.ts'
import { hostsOf, instancesOf } from '../../host/services/index.ts'

export const ZONE = 'fleet'
/** Zero seconds: answers change with health, so resolvers must not cache them. */
const TTL = 0
/** Keeps responses to a reasonable packet size. */
const MAX_ANSWERS = 64

/** Names with children and no records. NXDOMAIN would tell a resolver that nothing exists below them (RFC 8020). */
const BRANCHES = new Set(['node', 'service', '_tcp.service', '_udp.service'])

/** Response codes of RFC 1035, 4.1.1. */
export const RCODE = { ok: 0, malformed: 1, failed: 2, unknown: 3, notImplemented: 4, refused: 5 } as const

export interface DnsResult {
  readonly rcode: number
  readonly answers: readonly Answer[]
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

/** Answers one question. Names are case-insensitive (RFC 4343). */
export function answer({ name: asked, type }: Question, members: readonly MemberSnapshot[], random: Random): DnsResult {
  const name = asked.toLowerCase().replace(/\.$/, '')
  if (name !== ZONE && !name.endsWith(`.${ZONE}`))
    return { rcode: RCODE.refused, answers: [], additionals: [], authorities: [] }
  if (name === ZONE)
    return type === 'SOA' ? { rcode: RCODE.ok, answers: [SOA], additionals: [], authorities: [] } : none(RCODE.ok)
  const labels = name.slice(0, -ZONE.length - 1)
  if (BRANCHES.has(labels)) return none(RCODE.ok)
  const node = /^(.+)\.node$/.exec(labels)?.[1]
  if (node !== undefined) return ofNode(node, asked, type, members)
  const [, strict, protocol, plain] = /^(?:_([a-z0-9-]+)\._(tcp|udp)|([a-z0-9-]+))\.service$/.exec(labels) ?? []
  const service = strict ?? plain
  return service === undefined ? none(RCODE.unknown) : ofService(service, protocol, asked, type, members, random)
}

function ofNode(node: string, asked: string, type: Question['type'], members: readonly MemberSnapshot[]): DnsResult {
  const present = members.filter(isReachable)
  const found = present.filter(({ name, id }) => name.toLowerCase() === node || id.toLowerCase() === node)
  // A member named `web.eu` makes `eu.node.fleet` a name with children.
  if (found.length === 0)
    return none(present.some(({ name }) => name.toLowerCase().endsWith(`.${node}`)) ? RCODE.ok : RCODE.unknown)
  const answers = found.flatMap((member): Answer[] =>
    type === 'TXT'
      ? [{ type, name: asked, ttl: TTL, data: textOf(member) }]
      : addressesOf(asked, type, hostsOf(member.addresses)),
  )
  return some(answers)
}

function ofService(
  service: string,
  protocol: string | undefined,
  asked: string,
  type: Question['type'],
  members: readonly MemberSnapshot[],
  random: Random,
): DnsResult {
  const all = instancesOf(members).filter(
    instance => instance.service === service && (protocol === undefined || instance.protocol === protocol),
  )
  const available = random.shuffle(all.filter(instance => instance.available)).slice(0, MAX_ANSWERS)
  // A service without a healthy instance still exists, so it gets an empty answer and not NXDOMAIN.
  if (available.length === 0) return none(all.length === 0 ? RCODE.unknown : RCODE.ok)
  const hosts = ({ addresses }: { addresses: readonly string[] }) => ({
    v4: addresses.find(host => !host.includes(':')),
    v6: addresses.find(host => host.includes(':')),
  })
  if (type !== 'SRV') return some(available.flatMap(instance => addressesOf(asked, type, hosts(instance))))
  // Targets use node ids, because names need not be unique.
  const targetOf = ({ node }: { node: string }): string => `${node}.node.${ZONE}`
  const answers = available.map((instance): Answer => {
    const { port, weight } = instance
    return { type: 'SRV', name: asked, ttl: TTL, data: { priority: 0, weight, port, target: targetOf(instance) } }
  })
  const additionals = available.flatMap(instance =>
    (['A', 'AAAA'] as const).flatMap(kind => addressesOf(targetOf(instance), kind, hosts(instance))),
  )
  return { ...some(answers), additionals }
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
