import { FleetError } from '../../../../protocol/index.ts'
import { createAccountLookup } from './account-lookup.ts'

export interface Account {
  readonly name: string
  readonly uid: number
  readonly gid: number
}

/** The user that runs a release if the release specifies no user and the daemon is root. */
export const DEFAULT_USER = 'nobody'

/** The value of `user` that stands for an id of the app's own. */
export const OWN_USER = 'auto'

/** Whether `user` is `auto` or `auto:GROUP`. */
export const isOwnUser = (user: string | undefined): user is string => user?.split(':')[0] === OWN_USER

/** Replaces `auto` with the app's own id, which is also its group unless `user` names one. */
export const withOwnId = (user: string, id: number): string => `${id}:${user.split(':')[1] ?? id}`

export const isRoot = (): boolean => process.geteuid?.() === 0

const lookUp = createAccountLookup()

const numeric = (text: string | undefined): number | undefined =>
  /^\d{1,9}$/.test(text ?? '') ? Number(text) : undefined

/** Resolves `USER` or `USER:GROUP`, each a name or an id. Throws `refused` for a name unknown on this host. */
export async function findAccount(text: string): Promise<Account> {
  const [name = '', group] = text.split(':')
  const uid = numeric(name) ?? numeric(await lookUp('id', '-u', '--', name))
  if (uid === undefined)
    throw new FleetError('refused', `there is no user ${name} on this host; create it, or choose another "user"`)
  if (group === undefined) return { name, uid, gid: numeric(await lookUp('id', '-g', '--', name)) ?? uid }
  const gid = numeric(group) ?? numeric((await lookUp('getent', 'group', group))?.split(':')[2])
  if (gid === undefined)
    throw new FleetError('refused', `there is no group ${group} on this host; create it, or choose another "user"`)
  return { name, uid, gid }
}

/** Whether a user or a group of this host has this id. */
export const isAccountId = async (id: number): Promise<boolean> =>
  ((await lookUp('id', '-u', '--', String(id))) ?? (await lookUp('getent', 'group', String(id)))) !== undefined

/** Groups that control a container or VM manager, which can mount the host's disks. */
const MANAGER_GROUPS = ['docker', 'podman', 'lxd', 'incus-admin', 'libvirt', 'microk8s', 'snap_microk8s']
/** Groups whose members can make themselves root. */
const PRIVILEGED_GROUPS = ['root', 'sudo', 'wheel', 'admin', 'disk', 'shadow', ...MANAGER_GROUPS]

/**
 * Resolves the account that a release runs as. Throws `refused` unless `user` appears verbatim in `allowed`, the
 * `releaseUsers` setting. If the setting is absent, any user without root-equivalent privileges is allowed. Any list
 * but an empty one allows plain `auto`, which can read less than every other user. `resolved` is `user` with the app's
 * own id in place of `auto`.
 */
export async function releaseAccount(
  user: string,
  allowed: readonly string[] | undefined,
  resolved = user,
): Promise<Account> {
  const account = await findAccount(resolved)
  const isAllowed =
    allowed === undefined ? !(await isPrivileged(account)) : allowed.some(each => each === user || user === OWN_USER)
  if (isAllowed) return account
  const rule = allowed === undefined ? 'it is privileged' : `releaseUsers is ${allowed.join(', ') || 'empty'}`
  throw new FleetError(
    'refused',
    `this host does not let releases run as ${user} (${rule}); choose another "user", or add ${user} to releaseUsers on the host`,
  )
}

async function isPrivileged({ uid, gid }: Account): Promise<boolean> {
  if (uid === 0 || gid === 0) return true
  const [group = ''] = (await lookUp('getent', 'group', String(gid)))?.split(':') ?? []
  return PRIVILEGED_GROUPS.includes(group)
}
