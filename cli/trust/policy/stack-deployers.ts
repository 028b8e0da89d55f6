// Edits the grants for stacks, and keeps their exceptions complete.
import { isDeepStrictEqual } from 'node:util'
import {
  type Authority,
  concernsStack,
  FleetError,
  foundersOf,
  type NodeId,
  newStackGrants,
  type Policy,
  policySchema,
  type StackDeployer,
  stackDeployerSchema,
  withExceptions,
} from '../../../protocol/index.ts'
import { findHost } from '../../apps/secrets/target.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { addedFields, type DeployerFlags, removedKey } from './deployers.ts'

/** Returns the policy's grants for stacks with the flags applied. */
export async function editedStackDeployers(
  context: Context,
  authority: Authority,
  flags: DeployerFlags,
): Promise<StackDeployer[]> {
  const { stackDeployers: before = [] } = authority.policy
  const [removed, common] = [removedKey(authority.policy, flags), addedFields(flags)]
  const hosts = common && flags.stacks ? await hostsFor(context, authority, common.groups, flags) : []
  const isReplacedFor = (stack: string, old: StackDeployer): boolean =>
    old.stack === stack && old.key === common?.key && old.groups.every(group => common.groups.includes(group))
  const added = [...new Set(flags.stacks)].map(stack => {
    // Another key of the stack already knows which names are not the stack's.
    const except = before.flatMap(old => (old.stack === stack ? old.except : []))
    const earlier = before.flatMap(old => (isReplacedFor(stack, old) ? old.hosts : []))
    const lists = { except: [...new Set(except)], hosts: [...new Set([...earlier, ...hosts])] }
    return checked(stackDeployerSchema, { ...common, stack, ...lists })
  })
  const kept = before.filter(old => old.key !== removed && !added.some(({ stack }) => isReplacedFor(stack, old)))
  return withPatterns([...kept, ...added], flags.except ?? [])
}

/** Founders have no invite for their group, so they get a secret only if it lists them. */
async function hostsFor(
  { client }: Context,
  authority: Authority,
  groups: readonly string[],
  { allowHost = [] }: DeployerFlags,
): Promise<NodeId[]> {
  const { members } = await client.call('GET /v1/members')
  const present = members.filter(({ group, status }) => groups.includes(group) && status !== 'left')
  const founders = present.map(({ id }) => id).filter(id => foundersOf(authority).includes(id))
  return [...founders, ...allowHost.map(host => findHost(host, groups.join(', '), present))]
}

function withPatterns(grants: readonly StackDeployer[], patterns: readonly string[]): StackDeployer[] {
  const stray = patterns.find(pattern => !grants.some(({ stack }) => concernsStack(pattern, stack)))
  if (stray !== undefined)
    throw new FleetError(
      'bad-input',
      `--except ${stray}: no deployer has a stack that this name begins with; see "fleetctl policy show"`,
    )
  return grants.map(grant => {
    const added = patterns.filter(pattern => concernsStack(pattern, grant.stack))
    const kept = grant.except.filter(old => !added.includes(old.startsWith('!') ? old.slice(1) : `!${old}`))
    return checked(stackDeployerSchema, { ...grant, except: [...new Set([...kept, ...added])] })
  })
}

/** Adds the exceptions that a new grant calls for, to that grant and to those of other stacks. */
export async function withAllExceptions({ client }: Context, current: Policy, next: Policy): Promise<Policy> {
  const { stackDeployers: grants, deployers = [] } = next
  const fresh = newStackGrants(current, next)
  const forApps = deployers.filter(grant => !current.deployers?.some(old => isDeepStrictEqual(old, grant)))
  if (grants === undefined || fresh.length + forApps.length === 0) return next
  const completed = grants.map(async grant => {
    const { apps } = await client.call('GET /v1/policy/stacks/:stack', { params: { stack: grant.stack } })
    if (fresh.includes(grant)) return withExceptions(grant, apps, next)
    // What an existing grant claims is the stack's own, even if its release cannot be found right now.
    return withExceptions(
      grant,
      apps.filter(({ stack }) => stack === grant.stack),
      { deployers: forApps, stackDeployers: fresh },
    )
  })
  return checked(policySchema, { ...next, stackDeployers: await Promise.all(completed) })
}
