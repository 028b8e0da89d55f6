// Chooses the group that `deploy` sends a release to.
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp } from '../group.ts'
import { warn } from './preflight.ts'

/** Chooses the group from --group or the deploy file, or else the fleet's only group or the group that runs the app. */
export async function groupFor(context: Context, file: DeployFile, given: string | undefined): Promise<string> {
  const groups = await groupsOf(context)
  const group = given ?? file.group ?? (await impliedGroup(context, file, groups))
  if (group === undefined || !groups.includes(group)) {
    const subject = file.environment === undefined ? file.path : `${file.path}: environment ${file.environment}`
    const problem = group === undefined ? `${subject} does not set a group` : `no host is in group ${group}`
    const names = file.others.flatMap(({ environment }) => environment ?? [])
    const orEnv =
      file.environment === undefined && names.length > 0 ? `; or set --env to one of: ${names.join(', ')}` : ''
    throw new FleetError('bad-input', `${problem}; set "group" or --group to one of: ${groups.join(', ')}${orEnv}`)
  }
  assertNotOfAnotherEnvironment(file, group)
  if (given === undefined && file.inheritsDestination)
    warn(
      context,
      `${file.placeOf()}: environment ${file.environment} does not set a group, so it replaces the app's default deployment (without --env) in group ${group}; add "group" to that environment in the file`,
    )
  return group
}

export async function groupsOf({ client }: Context): Promise<string[]> {
  const { members } = await client.call('GET /v1/members')
  const { version } = await client.call('GET /v1/info')
  if (!members.some(({ features }) => features !== undefined))
    throw new FleetError(
      'refused',
      `the daemon at ${client.address} is fleetd ${version}, which is too old for "fleetctl deploy"; upgrade it`,
    )
  return [...new Set(members.filter(({ status }) => status !== 'left').map(({ group }) => group))].sort()
}

async function impliedGroup(context: Context, file: DeployFile, groups: string[]): Promise<string | undefined> {
  if (groups.length === 1) return groups[0]
  // With --env, do not infer the group from where the app runs: that group probably belongs to another environment.
  return file.environment === undefined ? (await findApp(context, file.layer, undefined))?.group : undefined
}

/**
 * Throws if the group belongs to another environment. Otherwise a missing or wrong --env would deploy the wrong
 * settings to that group.
 */
function assertNotOfAnotherEnvironment(file: DeployFile, group: string): void {
  const owner = file.others.find(other => other.group === group && other.layer === file.layer)
  if (owner === undefined || group === file.group) return
  const remedy = owner.environment === undefined ? 'without --env' : `with --env ${owner.environment}`
  throw new FleetError(
    'bad-input',
    `${file.path} configures group ${group} in an environment that you did not select; deploy to that group ${remedy}`,
  )
}
