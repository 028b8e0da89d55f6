// Adds and removes targets. Each is a secret of the groups whose hosts send to it.
import { randomBytes } from 'node:crypto'
import {
  capabilitiesOf,
  FleetError,
  foundersOf,
  type MemberView,
  type NodeId,
  type NotifyFormat,
  type NotifyTarget,
  notifySecretOf,
  type SecretDelivery,
  toFleetError,
} from '../../protocol/index.ts'
import { findHost, readValue, removeSecret, sendAll } from '../apps/secrets/index.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { assertOperator } from '../trust/authority.ts'
import { type Signer, signerOf } from '../trust/signer.ts'
import { assertName, findTarget, readTargets } from './targets.ts'
import { parseTargetUrl } from './url.ts'

interface AddOptions {
  readonly as?: NotifyFormat
  readonly name?: string
  readonly group?: readonly string[]
  readonly from?: readonly string[]
  readonly allowHost?: readonly string[]
}

const MAX_NAMED = 5

async function operatorOf(context: Context): Promise<Signer> {
  const signer = await signerOf(context)
  assertOperator(signer.authority, signer.key.publicKey, context.keyFile)
  return signer
}

export async function add(context: Context, given: string | undefined, options: AddOptions): Promise<void> {
  if (options.name !== undefined) assertName(options.name)
  const signer = await operatorOf(context)
  const { targets } = await readTargets(context)
  const members = (await context.client.call('GET /v1/members')).members.filter(({ status }) => status !== 'left')
  const [groups, heldIn] = [existing(options.group ?? [], members), holdingGroups(options, members)]
  const holders = members.filter(({ group }) => heldIn.includes(group))
  const allowed = (options.allowHost ?? []).map(host => findHost(host, heldIn.join(' or '), holders))
  const founders = foundersOf(signer.authority).filter(node => holders.some(({ id }) => id === node))
  const hosts = [...new Set([...founders, ...allowed])]

  const text = given === undefined || given === '-' ? await readValue(context, 'the URL', {}) : given
  const { url, format } = parseTargetUrl(text, options.as)
  const name = options.name ?? (format === 'json' ? 'webhook' : format)
  const replaced = targets.find(each => each.name === name)
  if (replaced !== undefined && options.name === undefined)
    throw new FleetError(
      'conflict',
      `there is a target named ${name} already; replace it with --name ${name}, or choose another name`,
    )
  const signingSecret = format === 'json' ? `whsec_${randomBytes(32).toString('base64')}` : undefined
  const target: NotifyTarget = { url: url.href, format, groups, heldIn, hosts, signingSecret }
  const { deliveries, failures } = await store(context, signer, name, target, holders)
  const left = replaced?.heldIn.filter(group => !heldIn.includes(group)) ?? []
  for (const group of left) await removeSecret(context, signer, group, notifySecretOf(name))

  const senders = holders.filter(member => canSend(member) && deliveries.some(each => isHeldBy(each, member.id)))
  context.show(
    { name, format, host: url.host, groups, heldIn, senders: senders.map(each => each.name), signingSecret },
    () =>
      [
        `${replaced ? 'replaced' : 'added'} ${name}: ${groups.length === 0 ? 'all alerts' : `the alerts of ${groups.join(', ')}`} go to ${url.host}, as ${format}`,
        ...(signingSecret ? [`Verify its messages with this key, which is shown only now: ${signingSecret}`] : []),
      ].join('\n'),
  )
  const { alerts } = await context.client.call('GET /v1/alerts', { query: {} })
  const earlier = alerts.length === 0 ? [] : ['it does not get the alerts that are open already; see "fleetctl alerts"']
  printWarnings(context, [...failures, ...warningsOf(name, url, senders, deliveries), ...earlier])
  context.hint(`Try it with: fleetctl notify test ${name}`)
}

function existing(groups: readonly string[], members: readonly MemberView[]): string[] {
  const known = [...new Set(members.map(({ group }) => group))].sort()
  const unknown = groups.find(group => !known.includes(group))
  if (unknown === undefined) return [...new Set(groups)]
  throw new FleetError('not-found', `no member is in group ${plain(unknown)}; existing groups: ${known.join(', ')}`)
}

const canSend = (member: MemberView): boolean => member.class !== 'intermittent' && capabilitiesOf(member).sendsAlerts

function holdingGroups({ from }: AddOptions, members: readonly MemberView[]): string[] {
  const able = [...new Set(members.filter(canSend).map(({ group }) => group))].sort()
  const groups = from === undefined ? able : existing(from, members)
  if (groups.some(group => able.includes(group))) return groups
  throw new FleetError('refused', 'no host could send alerts: that takes a current fleetd that is not --intermittent')
}

const isHeldBy = ({ node, outcome }: SecretDelivery, host: NodeId): boolean => node === host && outcome === 'stored'

/** A group whose hosts are down or not admitted does not keep the others from sending. */
async function store(
  context: Context,
  signer: Signer,
  name: string,
  target: NotifyTarget,
  holders: readonly MemberView[],
): Promise<{ deliveries: SecretDelivery[]; failures: string[] }> {
  const values = new Map([[notifySecretOf(name), JSON.stringify(target)]])
  const inGroup = (group: string): Promise<SecretDelivery[]> => {
    const members = holders.filter(member => member.group === group)
    const ids = members.map(({ id }) => id)
    const [allowed, dropped] = [
      ids.filter(id => target.hosts.includes(id)),
      ids.filter(id => !target.hosts.includes(id)),
    ]
    return sendAll(context, signer, { group, members, allowed, dropped }, values)
  }
  const results = await Promise.allSettled(target.heldIn.map(inGroup))
  const errors = results.flatMap(each => (each.status === 'rejected' ? [each.reason as unknown] : []))
  if (errors.length === results.length) throw errors[0]
  return {
    deliveries: results.flatMap(each => (each.status === 'fulfilled' ? each.value : [])),
    failures: results.flatMap((each, at) =>
      each.status === 'rejected'
        ? `the hosts of group ${target.heldIn[at]} will not send to it: ${toFleetError(each.reason).message}`
        : [],
    ),
  }
}

function warningsOf(
  name: string,
  url: URL,
  senders: readonly MemberView[],
  deliveries: readonly SecretDelivery[],
): string[] {
  const withheld = deliveries.filter(({ outcome }) => outcome === 'not-admitted').slice(0, MAX_NAMED)
  const flags = withheld.map(host => `--allow-host ${host.name}`).join(' ')
  const remedy = withheld.length === 0 ? 'add a second host' : `add the URL again with --name ${name} ${flags}`
  const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(url.hostname)
  return [
    ...(senders.length < 2
      ? [
          `${senders[0] ? `only ${senders[0].name}` : 'no host'} can send to it, so no alert is sent if that host fails; ${remedy}`,
        ]
      : []),
    ...(url.protocol === 'http:' && !isLocal ? ['with http://, the URL and the alerts travel unencrypted'] : []),
  ]
}

export async function remove(context: Context, name: string): Promise<void> {
  const signer = await operatorOf(context)
  const { targets, unknown } = await readTargets(context)
  const { heldIn } = findTarget(targets, name)
  for (const group of heldIn) await removeSecret(context, signer, group, notifySecretOf(name))
  context.show({ name, heldIn }, () => `removed ${name}`)
  printWarnings(
    context,
    unknown.map(
      group => `no host of group ${group} answers; if "fleetctl notify list" shows ${name} later, remove it again`,
    ),
  )
}
