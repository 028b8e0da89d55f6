import {
  FleetError,
  LIMITS,
  type MemberView,
  type NodeId,
  secretName,
  serviceName,
  settings,
  splitSecretName,
  storedSecretName,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { printWarnings } from '../../output/warnings.ts'
import { deployFileGroup } from '../file/file.ts'
import { readStack } from '../stack/find.ts'
import { projectHere } from './project.ts'

export interface GroupOption {
  readonly group?: string
}

export interface ScopeOptions extends GroupOption {
  /** False for --no-stack. */
  readonly stack?: string | false
}

export interface HostOptions {
  readonly allowHost?: readonly string[]
  readonly dropHost?: readonly string[]
}

/** Whose secrets are meant: a stack's, or without one the group's. */
export interface SecretScope {
  readonly group: string
  readonly stack: string | undefined
}

interface Group {
  readonly group: string
  readonly members: readonly MemberView[]
}

/** Validates a secret's name. The error omits the argument, in case the user passed the secret's value by mistake. */
export function assertSecretName(name: string): void {
  if (secretName.safeParse(name).success) return
  throw new FleetError(
    'bad-input',
    name.includes('=')
      ? "pass only the secret's name as an argument, and the value on standard input or with --from-file; an argument shows in the process list and the shell history"
      : 'a secret name must be a valid environment variable name, such as DATABASE_URL: at most 128 letters, digits and underscores, not starting with a digit',
  )
}

/** Returns the group and its members. Uses --group, then the group in ./deploy.yaml, then the fleet's only group. */
export async function findGroup({ client }: Context, options: GroupOption): Promise<Group> {
  const present = (await client.call('GET /v1/members')).members.filter(({ status }) => status !== 'left')
  const groups = [...new Set(present.map(member => member.group))].sort()
  const group = options.group ?? (await deployFileGroup()) ?? (groups.length === 1 ? groups[0] : undefined)
  if (group === undefined)
    throw new FleetError('bad-input', `the fleet has several groups (${groups.join(', ')}); choose one with --group`)
  if (!groups.includes(group))
    throw new FleetError('not-found', `no member is in group ${group}; existing groups: ${groups.join(', ')}`)
  return { group, members: present.filter(member => member.group === group) }
}

export function assertStackName(stack: string): void {
  if (!serviceName.safeParse(stack).success)
    throw new FleetError('bad-input', "a stack's name has at most 63 lower-case letters, digits and dashes")
}

/** Returns the name that a secret is stored under. Throws `bad-input` for a name that it cannot have. */
export function storedNameIn(stack: string | undefined, name: string): string {
  assertSecretName(name)
  if (splitSecretName(name).stack !== undefined)
    throw new FleetError('bad-input', 'names of the form FLEET_stack_SECRET_NAME are reserved; use --stack instead')
  const stored = storedSecretName(name, stack)
  if (stored.length <= LIMITS.name) return stored
  throw new FleetError(
    'bad-input',
    `a secret of stack ${stack} may have a name of at most ${LIMITS.name - storedSecretName('', stack).length} characters`,
  )
}

/** Finds the group and the stored name of a secret that is given as NAME or STACK/NAME. */
export async function findSecret(
  context: Context,
  given: string,
  options: ScopeOptions,
): Promise<Group & { readonly name: string }> {
  const [, prefix, name = given] = /^([a-z0-9-]+)\/(\w+)$/.exec(given) ?? []
  assertSecretName(name)
  if (prefix !== undefined && (options.stack ?? prefix) !== prefix)
    throw new FleetError('bad-input', 'give the stack either before the name or with --stack')
  const found = await findScope(context, { ...options, ...(prefix && { stack: prefix }) }, [name], 'set or rm')
  return { ...found, name: storedNameIn(found.stack, name) }
}

/**
 * Decides whose secrets `names` are. Without --stack, they are the project's in the directory of a Compose project.
 * Beside deploy files they are the group's, as they were before stacks had secrets, unless the stack has one of them.
 * So they are for `set` and `rm` until the fleet knows the stack, since many repositories have a Compose file for
 * development only.
 */
export async function findScope(
  context: Context,
  options: ScopeOptions,
  names: readonly string[],
  command: 'import' | 'set or rm',
): Promise<Group & SecretScope> {
  if (typeof options.stack === 'string') assertStackName(options.stack)
  const isOfGroup = options.stack === false || (options.stack === undefined && names.includes(settings.INGRESS_SECRET))
  const isOpen = options.stack === undefined && !isOfGroup
  const project =
    options.group === undefined || isOpen ? await projectHere(context, isOpen && command === 'import') : undefined
  const named = options.group ?? project?.group
  const found = await findGroup(context, named === undefined ? {} : { group: named })
  if (!isOpen || project === undefined) return { ...found, stack: options.stack || undefined }
  const { stack, hasDeployFiles } = project
  const { secrets } = await context.client.call('GET /v1/secrets/:group', { params: { group: found.group } })
  const has = (name: string): boolean => secrets.some(secret => secret.name === name)
  if (names.some(name => has(storedSecretName(name, stack)))) return { ...found, stack }
  if (hasDeployFiles) return { ...found, stack: undefined }
  const isKnown =
    command === 'import' ||
    secrets.some(({ name }) => splitSecretName(name).stack === stack) ||
    (await readStack(context, stack, found.group)).apps.length > 0
  if (!isKnown) {
    printWarnings(context, [
      `this is the group's secret; for the Compose project in this directory, add --stack ${stack}`,
    ])
    return { ...found, stack: undefined }
  }
  const ofGroup = names.find(has)
  if (ofGroup === undefined) return { ...found, stack }
  throw new FleetError(
    'bad-input',
    `group ${found.group} has a secret ${ofGroup}, and this directory is the Compose project ${stack}; add --stack ${stack} for the project's own secret, or --no-stack for the group's`,
  )
}

export function chooseHosts(
  context: Context,
  { group, members }: Group,
  options: HostOptions,
): { readonly allowed: NodeId[]; readonly dropped: NodeId[] } {
  const allowed = (options.allowHost ?? []).map(host => findHost(host, group, members))
  const dropped = (options.dropHost ?? []).map(host => findHost(host, group, members))
  if (allowed.some(node => dropped.includes(node)))
    printWarnings(context, ['--allow-host is ignored for a host that is also given with --drop-host'])
  return { allowed, dropped }
}

/** Finds a member by its exact name or id. Prefix matching would be unsafe, because members choose their own names. */
export function findHost(host: string, group: string, members: readonly MemberView[]): NodeId {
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
