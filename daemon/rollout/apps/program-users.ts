import { stat } from 'node:fs/promises'
import * as z from 'zod'
import { fields, LIMITS, type Manifest, type Preflight, settings } from '../../../protocol/index.ts'
import { canPinVolumes, DEFAULT_USER, findAccount, isOwnUser, isRoot, OWN_USER } from '../../host/drivers/index.ts'
import { type HostApps, runningWorkload } from './host-apps.ts'

const programSchema = z.object({
  app: fields.label,
  /** The user as written in the run settings. */
  user: z.string().max(LIMITS.name),
  /** The numeric user id, or null if only the name is known. */
  uid: fields.counter.nullable(),
  isContainer: z.boolean(),
  hasSecrets: z.boolean(),
  /**
   * Whether this is a container whose volumes under FLEET_DATA could be swapped for symlinks before they are mounted.
   * False if the host is known to prevent that by first bind-mounting (pinning) each volume to a private path.
   */
  hasUnpinnedVolumes: z.boolean(),
})
export type Program = z.infer<typeof programSchema>

/**
 * The user that each of a host's programs runs as. The list is empty if sharing a user is no risk: no program has
 * secrets, or volumes that could be swapped for a symlink.
 */
export const programUsersSchema = z.object({
  isRoot: z.boolean(),
  programs: z.array(programSchema).max(LIMITS.layers + 1),
})
export type ProgramUsers = z.infer<typeof programUsersSchema>

/** Placeholder for a container that has no user setting, and so runs as its image's default user. */
const IMAGE_USER = ''

/** Describes the program that an image runs. Undefined unless the image is a release that deploys an app. */
export function programOf(app: string, image: Pick<Manifest, 'kind' | 'release'> | undefined): Program | undefined {
  const release = image?.release
  if (release === undefined || release.undeploy !== undefined) return undefined
  const isContainer = image?.kind === 'oci'
  const { user = isContainer ? IMAGE_USER : DEFAULT_USER } = release.run
  const hasSecrets = Object.keys(release.secrets).length > 0
  return {
    app,
    user: nameIn(user),
    uid: null,
    isContainer,
    hasSecrets,
    hasUnpinnedVolumes: hasVolumes(release.run),
  }
}

const hasVolumes = (run: Parameters<typeof settings.volumesOf>[0]): boolean =>
  settings.volumesOf(run).some(volume => settings.splitVolume(volume).source?.startsWith('/') === false)

const nameIn = (user: unknown): string => (typeof user === 'string' ? user.split(':')[0]!.slice(0, LIMITS.name) : '')

/** Reports this host's programs as they are, or as they would be once `candidate` is deployed. */
export function createProgramUsers(apps: HostApps): (candidate: Preflight | null) => Promise<ProgramUsers> {
  const { config, host, layers } = apps

  function programIn(app: string, image: Pick<Manifest, 'kind' | 'release'> | undefined): Program | undefined {
    const layer = config.layers[app]
    if (layer === undefined || image?.release?.undeploy !== undefined) return programOf(app, image)
    if (layer.driver !== 'process' && layer.driver !== 'container') return undefined
    const isContainer = layer.driver === 'container'
    const user = nameIn(layer.user ?? (isContainer ? IMAGE_USER : 'root'))
    // A layer declared in fleetd.yaml gets no secrets.
    return {
      app,
      user,
      uid: null,
      isContainer,
      hasSecrets: false,
      hasUnpinnedVolumes: isContainer && hasVolumes(layer),
    }
  }

  async function uidOf({ app, user, isContainer }: Program): Promise<number> {
    if (!isRoot()) return process.geteuid!()
    if (isOwnUser(user)) return host.ownUsers.find(app)
    if (!isContainer || /^\d+$/.test(user)) return (await findAccount(user)).uid
    // A container's user name can be resolved only inside its image. Take the uid from the owner of the app's data
    // directory instead, which is set when the container first runs.
    return (await stat(host.dataDirectory(app))).uid
  }

  return async candidate => {
    const images = new Map<string, Pick<Manifest, 'kind' | 'release'> | undefined>()
    for (const { layer, digest } of layers.all.map(each => each.status()))
      if (digest !== null) images.set(layer, host.manifestOf(digest))
    if (candidate !== null) images.set(candidate.layer, candidate)
    const programs = [...images]
      .flatMap(([app, image]) => programIn(app, image) ?? [])
      .map(program => ({ ...program, hasUnpinnedVolumes: program.hasUnpinnedVolumes && !canPinVolumes() }))
    if (!programs.some(program => program.hasSecrets || program.hasUnpinnedVolumes))
      return { isRoot: isRoot(), programs: [] }
    const resolved = programs.map(async asked => {
      const running = asked.app === candidate?.layer ? undefined : await runningWorkload(apps, asked.app)
      const program = running?.hasOwnUser ? { ...asked, user: OWN_USER } : asked
      return uidOf(program).then(
        uid => [{ ...program, uid }],
        () => [],
      )
    })
    return { isRoot: isRoot(), programs: (await Promise.all(resolved)).flat() }
  }
}
