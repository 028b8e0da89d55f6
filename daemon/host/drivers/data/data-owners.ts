import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import * as z from 'zod'
import { FleetError, fields, type NodeId, sha256 } from '../../../../protocol/index.ts'
import { erase, type LocalData } from '../../../../rollout/index.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import { APP_DATA, LAYERS, syncDirectory, writeDurably } from '../../../base/state/index.ts'
import { contentsOf, directoryId, eraseData, readMounts, resolved } from './disk.ts'
import { possibleStacksOf, StackData, stackDirectoryName } from './stack-data.ts'

// An app's name starts with a letter or digit, so these cannot be the FLEET_DATA of an app.
const OWNERS = '.owners'
/** Holds a directory for each former group of this host, with the same layout as `data/`. */
const GROUPS = '.groups'

const ownerSchema = z.object({
  fleet: z.string(),
  group: fields.label,
  node: z.string(),
  /** The `directoryId` of the data. Null if the directory did not exist yet. */
  id: z.string().nullable(),
})
type Owner = z.infer<typeof ownerSchema>

/**
 * Keeps the data of different groups apart, although their apps may have the same name. Each app's owner is recorded
 * beside its data, so that the record survives the loss of the daemon's state.
 */
export interface DataOwners {
  /** Says what this host has for the app in its present group, counting the shared volumes that it has used. */
  inspect(app: string): Promise<LocalData>
  /** Says why the app's FLEET_DATA can be neither used nor set aside, if so. Changes nothing. */
  conflict(app: string): Promise<string | undefined>
  /** Makes FLEET_DATA that of the present group, and sets another group's data aside. Throws the `conflict`. */
  claim(app: string): Promise<void>
  /** Like `claim`, for a stack's shared volumes. The caller holds the stack's directory `exclusively`. */
  claimStack(stack: string): Promise<void>
  /** Throws `refused` if one of these paths of the host has another group's data. Changes nothing. */
  verifyVolumes(paths: readonly string[]): Promise<void>
  /** Like `verifyVolumes`, and records that the paths are the present group's. */
  claimVolumes(paths: readonly string[]): Promise<void>
  /** Deletes the present group's data of the app, and the shared volumes that no other app has used. */
  purge(app: string): Promise<void>
  /** Sets the present group. It becomes the owner of the data that apps have left under an older fleetd. */
  enter(group: string): Promise<void>
}

export interface DataOwnersInit {
  readonly dataDir: string
  readonly node: NodeId
  /** The fleet's id, once this host has joined one. */
  fleet(): string | undefined
  readonly log: Logger
}

/** A directory with data, and the file that names its owner. */
interface Stored {
  readonly path: string
  readonly ownerFile: string
}

/** `root` is `data/` or a former group's directory. */
const storedIn = (root: string, app: string): Stored => ({ path: join(root, app), ownerFile: join(root, OWNERS, app) })

/** A second line has the checksum. Without it, one changed letter would give the data to another group. */
const withChecksum = (json: string): string => `${json}\n${sha256(Buffer.from(json))}\n`

async function ownerOf({ ownerFile }: Stored): Promise<Owner | undefined> {
  const text = await readFile(ownerFile, 'utf8').catch(() => '')
  const json = text.split('\n', 1)[0]!
  return text === withChecksum(json) ? ownerSchema.safeParse(JSON.parse(json)).data : undefined
}

const hasFiles = async ({ path }: Stored): Promise<boolean> => (await contentsOf(path)) !== 'none'

/** Whether an operator has replaced the directory since its owner was recorded. */
const isReplaced = async ({ path }: Stored, { id }: Owner): Promise<boolean> =>
  id !== null && id !== (await directoryId(path))

async function setOwner({ ownerFile }: Stored, owner: Owner): Promise<void> {
  await mkdir(dirname(ownerFile), { recursive: true, mode: 0o700 })
  await writeDurably(ownerFile, withChecksum(JSON.stringify(owner)))
}

/** Moves data with its owner. The owner goes first, so that data is never without one. */
async function move(from: Stored, to: Stored, owner: Owner): Promise<void> {
  await setOwner(to, owner)
  await rename(from.path, to.path)
  await Promise.all([from, to].map(({ path }) => syncDirectory(dirname(path))))
  await rm(from.ownerFile, { force: true })
}

export function createDataOwners({ dataDir, node, fleet: fleetId, log }: DataOwnersInit): DataOwners {
  const root = join(dataDir, APP_DATA)
  let group: string | undefined
  const home = (): Pick<Owner, 'fleet' | 'group'> | undefined => {
    const fleet = fleetId()
    return fleet === undefined || group === undefined ? undefined : { fleet, group }
  }
  const inUse = (app: string): Stored => storedIn(root, app)
  const setAside = (app: string, of: string): Stored => storedIn(join(root, GROUPS, of), app)
  const volumeAt = async (path: string): Promise<Stored> => ({
    path,
    ownerFile: join(root, OWNERS, `.volume-${sha256(Buffer.from(await resolved(path))).slice(0, 16)}`),
  })

  async function otherOwnerOf(stored: Stored): Promise<Owner | undefined> {
    const [owner, ours] = [await ownerOf(stored), home()]
    return ours === undefined || (owner?.fleet === ours.fleet && owner.group === ours.group) ? undefined : owner
  }

  /** Finds the present group's data, which stays set aside until the app first starts in that group again. */
  async function locate(app: string): Promise<Stored | undefined> {
    const [stored, ours] = [inUse(app), home()]
    const isOurs = (await otherOwnerOf(stored)) === undefined
    if (ours === undefined || (isOurs && (await hasFiles(stored)))) return stored
    const kept = setAside(app, ours.group)
    if (existsSync(kept.path) && (await otherOwnerOf(kept)) === undefined) return kept
    return isOurs ? stored : undefined
  }

  async function conflict(app: string): Promise<string | undefined> {
    const stored = inUse(app)
    const owner = await otherOwnerOf(stored)
    if (owner === undefined || !(await hasFiles(stored))) return undefined
    const real = join(await resolved(root), app)
    const isMountPoint = (await readMounts()).some(({ point }) => point === real)
    // A directory that was replaced, or is left from another fleet, may be a backup that is meant for this group.
    if (owner.fleet === home()?.fleet && !isMountPoint && !(await isReplaced(stored, owner))) return undefined
    return describe(stored, owner)
  }

  const describe = ({ path, ownerFile }: Stored, owner: Owner): string =>
    `${path} has data of group ${owner.group}${owner.fleet === home()?.fleet ? '' : ' in another fleet'}; move its files away, or to use them in this group, delete ${ownerFile}`

  async function verifyVolumes(paths: readonly string[]): Promise<void> {
    for (const stored of await Promise.all(paths.map(volumeAt))) {
      const owner = await otherOwnerOf(stored)
      if (owner !== undefined && (await hasFiles(stored))) throw new FleetError('refused', describe(stored, owner))
    }
  }

  async function markAsOurs(stored: Stored): Promise<void> {
    const ours = home()
    const owner = ours && { fleet: ours.fleet, group: ours.group, node, id: await directoryId(stored.path) }
    if (owner === undefined || JSON.stringify(owner) === JSON.stringify(await ownerOf(stored))) return
    // A full disk must not keep a program from starting.
    await setOwner(stored, owner).catch(err => log.warn({ err }, `cannot record which group ${stored.path} belongs to`))
  }

  async function inspect(name: string): Promise<LocalData> {
    const stored = await locate(name)
    if (stored === undefined) return 'none'
    const owner = await ownerOf(stored)
    const isOwn = owner?.node === node && !(await isReplaced(stored, owner))
    if (await hasFiles(stored)) return isOwn ? 'own' : 'restored'
    // The app has emptied its directory itself, or keeps its data in a host volume.
    return isOwn && owner.id !== null ? 'own' : 'none'
  }

  async function claim(name: string): Promise<void> {
    const problem = await conflict(name)
    if (problem !== undefined) throw new FleetError('refused', problem)
    const stored = inUse(name)
    const other = await otherOwnerOf(stored)
    if (other !== undefined && (await hasFiles(stored))) {
      const to = setAside(name, other.group)
      await move(stored, to, other)
      log.warn({ layer: name, event: 'data-set-aside' }, `moved the data of group ${other.group} to ${to.path}`)
    }
    const ours = await locate(name)
    if (ours !== undefined && ours.path !== stored.path) {
      await erase(stored.path)
      await move(ours, stored, { ...home()!, node, id: null })
    }
    await markAsOurs(stored)
  }

  async function claimStack(stack: string): Promise<void> {
    const stored = inUse(stackDirectoryName(stack))
    // Another group's records of users must not pass for ours.
    if ((await otherOwnerOf(stored)) !== undefined && !(await hasFiles(stored))) await eraseData(stored.path)
    await claim(stackDirectoryName(stack))
  }

  /** Lists the stacks in whose volumes, of any group, an app of this name is recorded as a user. */
  const stacksOf = (app: string): string[] =>
    possibleStacksOf(app).filter(stack =>
      [inUse(stackDirectoryName(stack)), setAside(stackDirectoryName(stack), group ?? '')].some(
        ({ path }) => new StackData(path).usedBy(app).length > 0,
      ),
    )

  /** Says what this host has of each shared volume that the app has used. */
  async function inspectShared(app: string): Promise<LocalData[]> {
    const found: LocalData[] = []
    for (const name of possibleStacksOf(app).map(stackDirectoryName)) {
      const stored = await locate(name)
      const owner = stored && (await ownerOf(stored))
      const stack = stored && new StackData(stored.path)
      for (const volume of stack?.usedBy(app) ?? []) {
        const state = await stack!.inspect(volume, app)
        found.push(state === 'own' && owner?.node !== node ? await inspect(name) : state)
      }
      // The stack's directory is gone with its records, so it may have had all that the app stored.
      const isGone = owner !== undefined && (await isReplaced(stored!, owner)) && !(await hasFiles(stored!))
      if (isGone && !(await hasFiles(inUse(app)))) found.push('none')
    }
    return found
  }

  async function purge(stored: Stored | undefined): Promise<void> {
    if (stored === undefined) return
    await eraseData(stored.path)
    await rm(stored.ownerFile, { force: true })
  }

  return {
    verifyVolumes,
    claimStack,
    async conflict(app) {
      const problems = await Promise.all([app, ...stacksOf(app).map(stackDirectoryName)].map(conflict))
      return problems.find(problem => problem !== undefined)
    },
    async claimVolumes(paths) {
      await verifyVolumes(paths)
      for (const path of paths) await markAsOurs(await volumeAt(path))
    },
    async inspect(app) {
      const [own, shared] = [await inspect(app), await inspectShared(app)]
      if (shared.includes('none')) return 'none'
      return shared.includes('restored') ? 'restored' : own
    },
    async claim(app) {
      await claim(app)
      for (const stack of stacksOf(app))
        await exclusively(inUse(stackDirectoryName(stack)).path, () => claimStack(stack))
    },
    async purge(app) {
      for (const name of stacksOf(app).map(stackDirectoryName))
        await exclusively(inUse(name).path, async () => {
          const stored = await locate(name)
          if (stored !== undefined && (await new StackData(stored.path).purge(app))) await purge(stored)
        })
      await purge(await locate(app))
    },
    async enter(name) {
      group = name
      for (const app of await readdir(root).catch(() => []))
        if (existsSync(join(dataDir, LAYERS, app)) && (await ownerOf(inUse(app))) === undefined)
          await markAsOurs(inUse(app))
    },
  }
}
