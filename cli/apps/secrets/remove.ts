import { FleetError, millis, SECRET, sign, toDocument } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { assertOperator, readAuthority } from '../../trust/authority.ts'
import { loadKey } from '../../trust/keys/store.ts'
import { deliveryLines } from './deliveries.ts'
import { assertSecretName, findGroup, type GroupOption } from './target.ts'

export async function remove(context: Context, name: string, options: GroupOption): Promise<undefined> {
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
  const lines = deliveryLines(hosts, { unreachable: names => `deleted later on ${names}: unreachable now` })
  context.show({ group, name, hosts }, () => [`removed secret ${name} from group ${group}`, ...lines].join('\n'))
  return
}
