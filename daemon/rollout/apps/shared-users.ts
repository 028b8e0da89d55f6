import type { MemberSnapshot } from '../../../membership/index.ts'
import type { Preflight, SharedUser } from '../../../protocol/index.ts'
import { isOwnUser } from '../../host/drivers/index.ts'
import type { AppPeers } from './peers.ts'
import { type Program, type ProgramUsers, programOf } from './program-users.ts'

/** Formats names as "a, b and c". Avoids Intl.ListFormat, whose locale data would stay in the daemon's memory. */
const listed = (names: readonly string[]): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`

/**
 * Finds the OS users that apps share on a host, where this exposes one app's secrets or volumes to another. With
 * `candidate`, returns only the user that the candidate release would share. Never rejects.
 */
export async function sharedUsersOn(
  member: Pick<MemberSnapshot, 'id' | 'layers'>,
  candidate: Preflight | null,
  peers: Pick<AppPeers, 'programUsers' | 'manifest'>,
  signal: AbortSignal,
): Promise<SharedUser[]> {
  /**
   * Infers the users from release manifests. This is the fallback for a host that does not answer, or whose fleetd is
   * too old to report users.
   */
  async function fromReleases(): Promise<ProgramUsers> {
    const others = member.layers.filter(({ layer }) => layer !== candidate?.layer)
    const programs = await Promise.all(
      others.map(async ({ layer, digest }) =>
        digest === null ? undefined : programOf(layer, await peers.manifest(digest, signal).catch(() => undefined)),
      ),
    )
    if (candidate !== null) programs.push(programOf(candidate.layer, candidate))
    return { isRoot: true, programs: programs.filter(program => program !== undefined) }
  }

  const shared = sharedUsersIn(await peers.programUsers(member.id, candidate, signal).catch(fromReleases))
  return shared.filter(({ apps }) => candidate === null || apps.includes(candidate.layer))
}

export function sharedUsersIn({ isRoot, programs }: ProgramUsers): SharedUser[] {
  // Do not report containers that run as root, which is the default for most images. Only a non-container program with
  // the same user could attack them, and the only such programs are the host's own. Where only names are known, `auto`
  // is a different user for each app.
  const relevant = programs.filter(
    ({ isContainer, uid, user }) => !(isContainer && uid === 0) && !(uid === null && isOwnUser(user)),
  )
  const byName = relevant.toSorted((a, b) => a.app.localeCompare(b.app))
  const users = new Set(byName.map(({ uid, user }) => uid ?? user))
  return [...users].flatMap(id => {
    const sharing = byName.filter(({ uid, user }) => (uid ?? user) === id)
    // Count only non-container programs as attackers. They can look into a container that runs with their uid, but a
    // container cannot see the host.
    const processes = sharing.filter(({ isContainer }) => !isContainer)
    const exposureOf = (isAtRisk: (program: Program) => boolean): Exposure => {
      const victims = sharing.filter(victim => isAtRisk(victim) && processes.some(other => other !== victim))
      return { victims, attackers: processes.filter(other => victims.some(victim => victim !== other)) }
    }
    const secrets = exposureOf(({ hasSecrets }) => hasSecrets)
    // Container engines mount volumes by path. Another app that runs as the owner of the data directory (FLEET_DATA)
    // could therefore replace a volume with a symlink after fleetd has checked the path.
    const volumes = exposureOf(({ hasUnpinnedVolumes }) => hasUnpinnedVolumes)
    return secrets.victims.length + volumes.victims.length === 0 ? [] : [describe(sharing, secrets, volumes, isRoot)]
  })
}

/** A risk from sharing a user: any of `attackers`, if compromised, can harm another app in `victims`. */
interface Exposure {
  readonly attackers: readonly Program[]
  readonly victims: readonly Program[]
}

const appsOf = (programs: readonly Program[]): string[] => programs.map(({ app }) => app)

function describe(sharing: Program[], secrets: Exposure, volumes: Exposure, isRoot: boolean): SharedUser {
  const involved = sharing.filter(program =>
    [secrets, volumes].some(({ attackers, victims }) => attackers.includes(program) || victims.includes(program)),
  )
  const { user, uid } = involved.find(({ isContainer }) => !isContainer)!
  const can = ({ attackers, victims }: Exposure, harm: (owners: string) => string): string[] =>
    victims.length === 0 ? [] : [`${listed(appsOf(attackers))} can ${harm(listed(appsOf(victims)))}`]
  const isMutual = secrets.attackers.length === involved.length && secrets.victims.length === involved.length
  const effect = [
    ...(isMutual ? ["they can read each other's secrets"] : can(secrets, owners => `read the secrets of ${owners}`)),
    ...can(volumes, owners => `redirect the volumes of ${owners} to any path on the host`),
  ].join(', and ')
  const who = isRoot ? `the same user, ${user}` : 'the same user as fleetd, which is not root'
  const basis = uid === null ? ' (inferred from their settings: the host did not report which users they run as)' : ''
  return {
    apps: appsOf(involved),
    exposed: appsOf(secrets.victims),
    uid,
    unprivileged: !isRoot,
    message: `${listed(appsOf(involved))} run as ${who}, so ${effect}${basis}`,
    remedy: isRoot
      ? 'set run.user in deploy.yaml to auto, and deploy again'
      : 'run fleetd as root, and give each app its own run.user',
  }
}
