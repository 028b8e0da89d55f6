import { randomInt } from 'node:crypto'
import type { Info } from '../../protocol/api/index.ts'
import {
  FleetError,
  type FleetId,
  formatToken,
  generateKeyPair,
  INVITE,
  type Invite,
  type KeyPair,
  type Millis,
  POLICY,
  type Policy,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { ApiClient } from '../connection/client.ts'
import type { Context } from '../context.ts'
import { short } from '../output/text.ts'
import { createKey, keyExists, loadKey } from './keys/store.ts'

/** The lifetime of the first node's own invite. It is short because the node uses the invite immediately. */
const OWN_INVITE_TTL_MS = 10 * 60_000

export async function init(context: Context): Promise<void> {
  const { client, keyFile } = context
  const before = await client.call('GET /v1/info')
  if (before.fleet !== null) {
    throw new FleetError(
      'refused',
      `this daemon already belongs to fleet ${short(before.fleet)}; invite other hosts with: fleetctl invite --group ${before.group}`,
    )
  }
  const made = !(await keyExists(keyFile))
  const operator: KeyPair = made ? (await createKey(context)).key : await loadKey(context)
  const { fleet, info } = await claim(client, before.id, operator)
  context.show({ fleet, node: info.id, operator: operator.publicKey, key: keyFile, keyCreated: made }, () =>
    [
      `created fleet ${fleet} with its first member: ${info.name} (${info.id})`,
      made
        ? `operator key written to ${keyFile}; back it up, because a lost key cannot be recovered`
        : `operator key: ${keyFile}`,
    ].join('\n'),
  )
  context.hint(`Next, create a token for the second host: fleetctl invite --group ${info.group}`)
}

/** Creates a fleet with the daemon as its first member. The daemon joins with an invite that carries `limits`. */
export async function claim(
  client: ApiClient,
  node: Info['id'],
  operator: KeyPair,
  limits: Omit<Invite, 'key' | 'expires'> = {},
): Promise<{ fleet: FleetId; info: Info }> {
  const now = Date.now() as Millis
  const body: Policy = {
    version: 1,
    previous: null,
    operators: [operator.publicKey],
    threshold: 1,
    publishers: [operator.publicKey],
    groups: { '*': { genesisVoters: [node] } },
    nonce: randomInt(2 ** 47),
  }
  const policy = sign(POLICY, '', now, body, [operator])
  const fleet = policy.id as string as FleetId
  const key = generateKeyPair()
  const invite = sign(
    INVITE,
    fleet,
    now,
    { ...limits, key: key.publicKey, expires: (now + OWN_INVITE_TTL_MS) as Millis },
    [operator],
  )
  const token = formatToken({ chain: [policy.bytes], invite, key, bootstrap: [] })

  const info = await client.call('POST /v1/claim', { body: { chain: [toDocument(policy.bytes)], token } })
  return { fleet, info }
}
