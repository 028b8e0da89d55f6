import {
  FleetError,
  MIN_REDACTED_LENGTH,
  millis,
  SECRET,
  secretTitle,
  sign,
  splitSecretName,
  toDocument,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { short } from '../../output/text.ts'
import { assertOperator, readAuthority } from '../../trust/authority.ts'
import { loadKey } from '../../trust/keys/store.ts'
import { deliveryLines, describeDeliveries, storeSecret } from './store.ts'
import { chooseHosts, findSecret, type HostOptions, type ScopeOptions } from './target.ts'
import { readValue, type ValueOptions } from './value.ts'

export async function set(
  context: Context,
  given: string,
  options: ScopeOptions & HostOptions & ValueOptions,
): Promise<void> {
  const { group, members, name } = await findSecret(context, given, options)
  const recipients = { group, members, ...chooseHosts(context, { group, members }, options) }
  const { value, result } = await storeSecret(context, recipients, name, () =>
    readValue(context, secretTitle(name), options),
  )
  const title = `set secret ${secretTitle(name)} in group ${group}, version ${short(result.version)}`
  const shown = splitSecretName(name)
  context.show({ group, ...result, ...shown }, () =>
    [title, ...describeDeliveries(result.hosts, group, 'set the secret again')].join('\n'),
  )
  if (value.length < MIN_REDACTED_LENGTH)
    context.terminal.stderr.write(
      `This value is shorter than ${MIN_REDACTED_LENGTH} characters, so it is not redacted in logs.\n`,
    )
  context.hint(
    shown.stack === undefined
      ? `An app gets this value with its next "fleetctl deploy", if its run.secrets lists ${name}.`
      : `The apps of stack ${shown.stack} that use ${shown.name} get this value with the next "fleetctl deploy".`,
  )
}

export async function remove(context: Context, given: string, options: ScopeOptions): Promise<void> {
  const { group, name } = await findSecret(context, given, options)
  const { client } = context
  const authority = await readAuthority(context)
  const operator = await loadKey(context)
  assertOperator(authority, operator.publicKey, context.keyFile)

  const draft = await client.call('GET /v1/secrets/:group/:name/draft', { params: { group, name } })
  if (!draft.isSet)
    throw new FleetError('not-found', `group ${group} has no secret ${secretTitle(name)}; see: fleetctl secret list`)
  const clock = millis(Math.max(Date.now(), draft.after + 1))
  const removal = sign(SECRET, authority.fleet, clock, { group, name, payload: null, hosts: [], keep: [] }, [operator])
  const body = { statement: toDocument(removal.bytes) }
  const { hosts } = await client.call('POST /v1/secrets/:group', { params: { group }, body })
  const lines = deliveryLines(hosts, {
    unreachable: names => `could not reach ${names} to delete the secret; each host will delete it after reconnecting`,
  })
  context.show({ group, ...splitSecretName(name), hosts }, () =>
    [`removed secret ${secretTitle(name)} from group ${group}`, ...lines].join('\n'),
  )
}
