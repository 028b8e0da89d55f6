import { FleetError, type MemberView, secretName } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { deployFileGroup } from '../file/file.ts'

export interface GroupOption {
  readonly group?: string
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
export async function findGroup(
  { client }: Context,
  options: GroupOption,
): Promise<{ readonly group: string; readonly members: readonly MemberView[] }> {
  const present = (await client.call('GET /v1/members')).members.filter(({ status }) => status !== 'left')
  const groups = [...new Set(present.map(member => member.group))].sort()
  const group = options.group ?? (await deployFileGroup()) ?? (groups.length === 1 ? groups[0] : undefined)
  if (group === undefined)
    throw new FleetError('bad-input', `the fleet has several groups (${groups.join(', ')}); choose one with --group`)
  if (!groups.includes(group))
    throw new FleetError('not-found', `no member is in group ${group}; existing groups: ${groups.join(', ')}`)
  return { group, members: present.filter(member => member.group === group) }
}
