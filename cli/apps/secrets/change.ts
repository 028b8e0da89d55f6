import { MIN_REDACTED_LENGTH, secretTitle, splitSecretName } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { short } from '../../output/text.ts'
import { assertOperator } from '../../trust/authority.ts'
import { signerOf } from '../../trust/signer.ts'
import { describeOutdated } from './outdated.ts'
import { deliveryLines, describeDeliveries, removeSecret, storeSecret } from './store.ts'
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
  const { lines, ...outdated } = await describeOutdated(context, group, [name])
  context.show({ group, ...result, ...shown, ...outdated }, () =>
    [title, ...describeDeliveries(result.hosts, group, 'set the secret again'), ...lines].join('\n'),
  )
  if (value.length < MIN_REDACTED_LENGTH)
    context.terminal.stderr.write(
      `This value is shorter than ${MIN_REDACTED_LENGTH} characters, so it is not redacted in logs.\n`,
    )
  if (lines.length > 0) return
  context.hint(
    shown.stack === undefined
      ? `An app gets this value with its next "fleetctl deploy", if its run.secrets lists ${name}.`
      : `The apps of stack ${shown.stack} that use ${shown.name} get this value with the next "fleetctl deploy".`,
  )
}

export async function remove(context: Context, given: string, options: ScopeOptions): Promise<void> {
  const { group, name } = await findSecret(context, given, options)
  const signer = await signerOf(context)
  assertOperator(signer.authority, signer.key.publicKey, context.keyFile)
  const hosts = await removeSecret(context, signer, group, name)
  const lines = deliveryLines(hosts, {
    unreachable: names => `could not reach ${names} to delete the secret; each host will delete it after reconnecting`,
  })
  context.show({ group, ...splitSecretName(name), hosts }, () =>
    [`removed secret ${secretTitle(name)} from group ${group}`, ...lines].join('\n'),
  )
}
