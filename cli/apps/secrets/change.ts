import { randomBytes } from 'node:crypto'
import {
  type Authority,
  FleetError,
  LIMITS,
  type MemberView,
  MIN_REDACTED_LENGTH,
  millis,
  type NodeId,
  type Result,
  SECRET,
  SECRET_SALT_BYTES,
  type SecretDelivery,
  sha256,
  sign,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain, short } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { assertOperator, readAuthority } from '../../trust/authority.ts'
import { loadKey } from '../../trust/keys/store.ts'
import { assertSecretName, findGroup, type GroupOption } from './target.ts'
import { readValue, type ValueOptions } from './value.ts'

interface Options extends GroupOption, ValueOptions {
  readonly allowHost?: readonly string[]
  readonly dropHost?: readonly string[]
}

export async function set(context: Context, name: string, options: Options): Promise<void> {
  assertSecretName(name)
  const { group, members } = await findGroup(context, options)
  const allowed = (options.allowHost ?? []).map(host => findHost(host, group, members))
  const dropped = (options.dropHost ?? []).map(host => findHost(host, group, members))
  if (allowed.some(node => dropped.includes(node)))
    printWarnings(context, ['--allow-host is ignored for a host that is also given with --drop-host'])
  const { value, result } = await storeSecret(context, { group, members, allowed, dropped }, name, () =>
    readValue(context, name, options),
  )
  const title = `set secret ${name} in group ${group}, version ${short(result.version)}`
  context.show({ group, ...result }, () => [title, ...describe(result.hosts, group)].join('\n'))
  if (value.length < MIN_REDACTED_LENGTH)
    context.terminal.stderr.write(
      `This value is shorter than ${MIN_REDACTED_LENGTH} characters, so it is not redacted in logs.\n`,
    )
  context.hint(`An app gets this value with its next "fleetctl deploy", if its run.secrets lists ${name}.`)
}

interface Recipients {
  readonly group: string
  readonly members: readonly MemberView[]
  readonly allowed?: readonly NodeId[]
  readonly dropped?: readonly NodeId[]
}

/** Signs and sends a new version of a secret. Calls `read` only once the user's key has proved to be an operator's. */
export async function storeSecret(
  context: Context,
  { group, members, allowed = [], dropped = [] }: Recipients,
  name: string,
  read: () => Promise<string>,
): Promise<{ value: string; result: Result<'POST /v1/secrets/:group'> }> {
  const { client } = context
  const authority = await readAuthority(context)
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)
  const value = await read()

  const draft = await client.call('GET /v1/secrets/:group/:name/draft', { params: { group, name } })
  const founders = draft.inherited === true ? [] : foundersAmong(members, authority)
  const candidates = new Set([...founders, ...draft.hosts, ...allowed])
  const hosts = [...candidates].filter(node => !dropped.includes(node))
  if (hosts.length > LIMITS.secretHosts)
    throw new FleetError(
      'too-large',
      `a secret can allow at most ${LIMITS.secretHosts} extra hosts with --allow-host; invite any further hosts to the group with "fleetctl invite --group ${group}"`,
    )
  const payload = Buffer.concat([randomBytes(SECRET_SALT_BYTES), Buffer.from(value)])
  // The version with the latest timestamp wins. Make the new timestamp later than the previous version's, even if that
  // timestamp is in the future.
  const clock = millis(Math.max(Date.now(), draft.after + 1))
  const secret = { group, name, payload: sha256(payload), hosts, keep: [...draft.keep] }
  const statement = sign(SECRET, authority.fleet, clock, secret, [operator])
  const body = { statement: toDocument(statement.bytes), payload: toDocument(payload) }
  return { value, result: await client.call('POST /v1/secrets/:group', { params: { group }, body }) }
}

const describe = (deliveries: readonly SecretDelivery[], group: string): string[] =>
  deliveryLines(deliveries, {
    stored: names => `stored on ${names}`,
    unreachable: names =>
      `could not reach ${names} to store the secret; each authorized host will fetch it after reconnecting`,
    'too-old': names => `could not store the secret on ${names}, where fleetd is too old for secrets; upgrade it`,
    'not-admitted': (names, hosts) =>
      `the secret was withheld from ${names} (not invited to group ${group}); to grant access, set the secret again with ${hosts.map(host => `--allow-host ${host}`).join(' ')}`,
  })

/**
 * Finds the fleet's founding nodes. A host normally gets the secrets of the group named in its invite. A founder's
 * invite names none, so it must be granted secrets explicitly.
 */
function foundersAmong(members: readonly MemberView[], { chain }: Authority): NodeId[] {
  const founders = Object.values(chain[0]!.body.groups).flatMap(({ genesisVoters }) => genesisVoters)
  return members.map(({ id }) => id).filter(id => founders.includes(id))
}

/** Finds a member by its exact name or id. Prefix matching would be unsafe, because members choose their own names. */
function findHost(host: string, group: string, members: readonly MemberView[]): NodeId {
  const byId = members.filter(({ id }) => id === host)
  const [found, ...others] = byId.length > 0 ? byId : members.filter(({ name }) => name === host)
  if (found === undefined)
    throw new FleetError('not-found', `group ${group} has no member ${JSON.stringify(host)}; see: fleetctl members`)
  if (others.length > 0)
    throw new FleetError(
      'conflict',
      `several members are named ${host}; give the id: ${[found, ...others].map(({ id }) => id).join(', ')}`,
    )
  return found.id
}

export async function remove(context: Context, name: string, options: GroupOption): Promise<void> {
  assertSecretName(name)
  const { client } = context
  const authority = await readAuthority(context)
  const { group } = await findGroup(context, options)
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)

  const draft = await client.call('GET /v1/secrets/:group/:name/draft', { params: { group, name } })
  if (!draft.isSet) throw new FleetError('not-found', `group ${group} has no secret ${name}; see: fleetctl secret list`)
  const clock = millis(Math.max(Date.now(), draft.after + 1))
  const removal = sign(SECRET, authority.fleet, clock, { group, name, payload: null, hosts: [], keep: [] }, [operator])
  const body = { statement: toDocument(removal.bytes) }
  const { hosts } = await client.call('POST /v1/secrets/:group', { params: { group }, body })
  const lines = deliveryLines(hosts, {
    unreachable: names => `could not reach ${names} to delete the secret; each host will delete it after reconnecting`,
  })
  context.show({ group, name, hosts }, () => [`removed secret ${name} from group ${group}`, ...lines].join('\n'))
}

type Outcome = SecretDelivery['outcome']
/** Maps a delivery outcome to a function that formats its output line. Omitted outcomes print nothing. */
type Wording = { readonly [O in Outcome]?: (names: string, hosts: readonly string[]) => string }

function deliveryLines(deliveries: readonly SecretDelivery[], wording: Wording): string[] {
  const grouped = Object.entries(wording).flatMap(([outcome, line]) => {
    const hosts = deliveries.filter(each => each.outcome === outcome).map(({ name }) => name)
    return hosts.length === 0 ? [] : [line(hosts.join(', '), hosts)]
  })
  const failed = deliveries
    .filter(({ outcome }) => outcome === 'failed')
    .map(({ name, reason }) => `the change to the secret failed on ${name}, which will retry automatically: ${reason}`)
  return [...grouped, ...failed].map(line => `  ${plain(line)}`)
}
