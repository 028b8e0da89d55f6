import { FleetError } from '../../protocol/errors.ts'
import {
  AGENT_LAYER,
  type Authority,
  authorityFrom,
  covers,
  type Digest,
  describeGrant,
  ENDORSEMENT,
  type Endorsement,
  type FleetId,
  grantsOf,
  type KeyPair,
  keysOfFleet,
  type Manifest,
  type Millis,
  type PublicKey,
  type Statement,
  secretTitle,
  sign,
  splitSecretName,
  type Use,
  useOf,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'

/** Fetches and verifies the policy chain, so that fleetctl signs statements only for a verified fleet id. */
export async function readAuthority({ client }: Context): Promise<Authority> {
  const { fleet, chain } = await client.call('GET /v1/policy')
  return authorityFrom(
    chain.map(text => new Uint8Array(Buffer.from(text, 'base64url'))),
    fleet as string as FleetId,
  )
}

/**
 * Throws `refused` unless the key belongs to an operator. The daemon makes the same check, but its error cannot name
 * the key file.
 */
export function assertOperator({ policy }: Authority, key: PublicKey, keyFile: string): void {
  if (!policy.operators.includes(key))
    throw new FleetError('refused', `the key ${keyFile} is not an operator of this fleet; choose another with --key`)
}

/** Throws `refused` unless the key is an operator's, or a deployer's whose grant covers this deployment. */
export function assertMayDeploy(
  { policy }: Authority,
  key: PublicKey,
  use: Use & Required<Omit<Use, 'stack'>>,
  keyFile: string,
): void {
  const grants = grantsOf(policy, [key])
  if (policy.operators.includes(key) || grants.some(grant => covers(grant, use))) return
  const { app, layer, group, stack, secrets } = use
  if (layer === AGENT_LAYER)
    throw new FleetError('refused', `cannot deploy ${app}: layer ${layer} is reserved for fleetd; choose another name`)
  const nearest = grants.find(grant => covers(grant, { ...use, secrets: [] }))
  const cause =
    grants.length === 0
      ? 'is neither an operator nor a deployer of this fleet'
      : nearest === undefined
        ? `may only deploy ${grants.map(describeGrant).join('; ')}`
        : `may not use the secret ${secrets
            .filter(name => !covers(nearest, { secrets: [name] }))
            .map(secretTitle)
            .join(', ')}`
  const isForStack = typeof stack === 'string' && !grants.some(grant => grant.apps.includes(layer))
  const listed = secrets.filter(name => !isForStack || splitSecretName(name).stack !== stack).map(secretTitle)
  const flags = [
    `--add-deployer ${key}`,
    isForStack ? `--stacks ${stack}` : `--apps ${[...new Set([app, layer])].join(',')}`,
    `--groups ${group}`,
    ...(listed.length === 0 ? [] : [`--secrets ${listed.join(',')}`]),
  ]
  throw new FleetError(
    'refused',
    `cannot deploy ${app} to group ${group}: the key ${keyFile} ${cause}; use another key, or have an operator run: fleetctl policy edit ${flags.join(' ')}`,
  )
}

/** Signs an image. Throws `refused` unless the key is a publisher's, or a deployer's whose grant covers the release. */
export function endorsementOf(
  { fleet, policy }: Authority,
  key: KeyPair,
  image: Digest,
  manifest: Manifest,
): Statement<Endorsement> {
  const use = useOf(manifest)
  const isDeployer = use !== undefined && grantsOf(policy, [key.publicKey]).some(grant => covers(grant, use))
  if (!isDeployer && !policy.publishers.includes(key.publicKey))
    throw new FleetError(
      'refused',
      `cannot sign ${manifest.name}:${manifest.version}: the key ${key.publicKey.slice(0, 12)} is neither a publisher nor a deployer with permission for this release; see "fleetctl policy show", and name another key with --key`,
    )
  return sign(ENDORSEMENT, fleet, Date.now() as Millis, { image }, [key])
}

/**
 * Returns a predicate that tells whether a key is in the policy or belongs to a member. The predicate fetches the keys
 * from the daemon on its first call.
 */
export function fleetKeys(context: Context): (key: PublicKey) => Promise<boolean> {
  let keys: Promise<ReadonlySet<PublicKey>> | undefined
  return async key => {
    keys ??= fetchKeys(context)
    return (await keys).has(key)
  }
}

async function fetchKeys(context: Context): Promise<ReadonlySet<PublicKey>> {
  const [{ policy }, { members }] = await Promise.all([readAuthority(context), context.client.call('GET /v1/members')])
  return keysOfFleet(policy, members)
}
