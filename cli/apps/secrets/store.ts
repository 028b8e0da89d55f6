// Signs and sends new versions of secrets.
import { randomBytes } from 'node:crypto'
import pLimit from 'p-limit'
import {
  FleetError,
  foundersOf,
  LIMITS,
  type MemberView,
  millis,
  type NodeId,
  type Result,
  SECRET,
  SECRET_SALT_BYTES,
  type SecretDelivery,
  secretSetters,
  secretTitle,
  sha256,
  sign,
  splitSecretName,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { assertOperator } from '../../trust/authority.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { findGroup, type SecretScope, storedNameIn } from './target.ts'
import { assertStorable } from './value.ts'

/** How many secrets are stored at once. */
const CONCURRENCY = 8

export interface Recipients {
  readonly group: string
  readonly members: readonly MemberView[]
  readonly allowed?: readonly NodeId[]
  readonly dropped?: readonly NodeId[]
}

type Stored = Result<'POST /v1/secrets/:group'>

/** Throws `refused` unless the key may set the secret. Returns the only hosts that it may add, unless it is an operator's. */
export function hostsGrantedTo(
  context: Context,
  { authority, key }: Signer,
  group: string,
  name: string,
): readonly NodeId[] | undefined {
  if (authority.policy.operators.includes(key.publicKey)) return undefined
  const [grant] = secretSetters(authority.policy, [key.publicKey], { group, name })
  if (grant !== undefined) return grant.hosts
  const { stack } = splitSecretName(name)
  if (stack === undefined) return void assertOperator(authority, key.publicKey, context.keyFile)
  throw new FleetError(
    'refused',
    `cannot set secret ${secretTitle(name)}: the key ${context.keyFile} is neither an operator nor a deployer of stack ${stack} in group ${group}; choose another with --key`,
  )
}

/** Stores a secret under its stored `name`. Calls `read` only once the user's key has proved to be allowed to set it. */
export async function storeSecret(
  context: Context,
  recipients: Recipients,
  name: string,
  read: () => Promise<string>,
): Promise<{ value: string; result: Stored }> {
  const signer = await signerOf(context)
  hostsGrantedTo(context, signer, recipients.group, name)
  const value = await read()
  return { value, result: await send(context, signer, recipients, name, value) }
}

/** Stores values by their stored names, after checking them all. Returns each host's worst outcome. */
export async function sendAll(
  context: Context,
  signer: Signer,
  recipients: Recipients,
  values: ReadonlyMap<string, string>,
): Promise<SecretDelivery[]> {
  for (const [name, value] of values) {
    hostsGrantedTo(context, signer, recipients.group, name)
    assertStorable(value, `secret ${secretTitle(name)}`)
  }
  const byHost = new Map<NodeId, SecretDelivery>()
  const failures: unknown[] = []
  let stored = 0
  const store = async (name: string, value: string): Promise<void> => {
    if (failures.length > 0) return
    try {
      for (const host of (await send(context, signer, recipients, name, value)).hosts)
        if (host.outcome !== 'stored' || !byHost.has(host.node)) byHost.set(host.node, host)
      stored++
    } catch (error) {
      failures.push(error)
    }
  }
  const limit = pLimit(CONCURRENCY)
  await Promise.all([...values].map(entry => limit(store, ...entry)))
  if (failures.length === 0) return [...byHost.values()]
  if (stored > 0)
    printWarnings(context, [`only ${stored} of ${values.size} secrets were stored; run the command again`])
  throw failures[0]
}

/** Stores secrets of a stack, or of the group, and warns of the hosts that did not get them. */
export async function storeSecrets(
  context: Context,
  signer: Signer,
  { group, stack }: SecretScope,
  values: ReadonlyMap<string, string>,
): Promise<void> {
  if (values.size === 0) return
  const named = new Map([...values].map(([name, value]) => [storedNameIn(stack, name), value]))
  const deliveries = await sendAll(context, signer, await findGroup(context, { group }), named)
  const missed = deliveries.filter(({ outcome }) => outcome !== 'stored')
  printWarnings(
    context,
    describeDeliveries(
      missed,
      group,
      `run "fleetctl secret import FILE${stack ? ` --stack ${stack}` : ''} --group ${group}"`,
    ).map(line => line.trim()),
  )
}

async function send(
  context: Context,
  signer: Signer,
  recipients: Recipients,
  name: string,
  value: string,
): Promise<Stored> {
  const { client } = context
  const { group } = recipients
  const draft = await client.call('GET /v1/secrets/:group/:name/draft', { params: { group, name } })
  const hosts = hostsFor(context, signer, recipients, name, draft)
  const payload = Buffer.concat([randomBytes(SECRET_SALT_BYTES), Buffer.from(value)])
  // The version with the latest timestamp wins. Make the new timestamp later than the previous version's, even if that
  // timestamp is in the future.
  const clock = millis(Math.max(Date.now(), draft.after + 1))
  const secret = { group, name, payload: sha256(payload), hosts, keep: [...draft.keep] }
  const statement = sign(SECRET, signer.authority.fleet, clock, secret, [signer.key])
  const body = { statement: toDocument(statement.bytes), payload: toDocument(payload) }
  return client.call('POST /v1/secrets/:group', { params: { group }, body })
}

/** Deletes every version of a secret. Throws `not-found` if it is not set. */
export async function removeSecret(
  { client }: Context,
  { authority, key }: Signer,
  group: string,
  name: string,
): Promise<readonly SecretDelivery[]> {
  const draft = await client.call('GET /v1/secrets/:group/:name/draft', { params: { group, name } })
  if (!draft.isSet)
    throw new FleetError('not-found', `group ${group} has no secret ${secretTitle(name)}; see: fleetctl secret list`)
  const clock = millis(Math.max(Date.now(), draft.after + 1))
  const removal = sign(SECRET, authority.fleet, clock, { group, name, payload: null, hosts: [], keep: [] }, [key])
  const body = { statement: toDocument(removal.bytes) }
  return (await client.call('POST /v1/secrets/:group', { params: { group }, body })).hosts
}

/** Chooses the hosts that may hold a new version besides those that were invited to the group. */
function hostsFor(
  context: Context,
  signer: Signer,
  { group, members, allowed = [], dropped = [] }: Recipients,
  name: string,
  draft: Result<'GET /v1/secrets/:group/:name/draft'>,
): NodeId[] {
  const granted = hostsGrantedTo(context, signer, group, name)
  // A host normally gets the secrets of the group named in its invite. A founder's invite names none.
  const atFirst = granted ?? foundersOf(signer.authority)
  const initial = draft.inherited === true ? [] : members.map(({ id }) => id).filter(id => atFirst.includes(id))
  const hosts = [...new Set([...initial, ...draft.hosts, ...allowed])].filter(node => !dropped.includes(node))
  if (hosts.length > LIMITS.secretHosts)
    throw new FleetError(
      'too-large',
      `a secret can allow at most ${LIMITS.secretHosts} extra hosts with --allow-host; invite any further hosts to the group with "fleetctl invite --group ${group}"`,
    )
  const beyond = hosts.filter(node => granted?.includes(node) === false)
  if (beyond.length === 0) return hosts
  const names = beyond.map(node => members.find(({ id }) => id === node)?.name ?? node)
  throw new FleetError(
    'refused',
    `cannot set secret ${secretTitle(name)}: a deployer key may not give it to ${plain(names.join(', '))}; have an operator set it, or run: fleetctl policy edit --add-deployer ${signer.key.publicKey} --stacks ${splitSecretName(name).stack} --groups ${group} ${beyond.map(node => `--allow-host ${node}`).join(' ')}`,
  )
}

export const describeDeliveries = (deliveries: readonly SecretDelivery[], group: string, again: string): string[] =>
  deliveryLines(deliveries, {
    stored: names => `stored on ${names}`,
    unreachable: names =>
      `could not reach ${names} to store the secret; each authorized host will fetch it after reconnecting`,
    'too-old': names => `could not store the secret on ${names}, where fleetd is too old for secrets; upgrade it`,
    'not-admitted': (names, hosts) =>
      `the secret was withheld from ${names} (not invited to group ${group}); to grant access, ${again} with ${hosts.map(host => `--allow-host ${host}`).join(' ')}`,
  })

type Outcome = SecretDelivery['outcome']
/** Maps a delivery outcome to a function that formats its output line. Omitted outcomes print nothing. */
type Wording = { readonly [O in Outcome]?: (names: string, hosts: readonly string[]) => string }

export function deliveryLines(deliveries: readonly SecretDelivery[], wording: Wording): string[] {
  const grouped = Object.entries(wording).flatMap(([outcome, line]) => {
    const hosts = deliveries.filter(each => each.outcome === outcome).map(({ name }) => name)
    return hosts.length === 0 ? [] : [line(hosts.join(', '), hosts)]
  })
  const failed = deliveries
    .filter(({ outcome }) => outcome === 'failed')
    .map(({ name, reason }) => `the change to the secret failed on ${name}, which will retry automatically: ${reason}`)
  return [...grouped, ...failed].map(line => `  ${plain(line)}`)
}
