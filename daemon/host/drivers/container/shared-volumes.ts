// Makes an app a user of its stack's volumes, and gives the stack a volume that used to be the app's own.
import { existsSync, lstatSync, renameSync } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FleetError, type RunSettings, settings } from '../../../../protocol/index.ts'
import { erase, openBeneath } from '../../../../rollout/index.ts'
import { exclusively } from '../../../base/serial-queue.ts'
import { syncDirectory } from '../../../base/state/index.ts'
import type { DataOwners } from '../data/data-owners.ts'
import { eraseEntry, readMounts, resolved, volumeContents } from '../data/disk.ts'
import { possibleStacksOf, StackData } from '../data/stack-data.ts'
import { type Mount, type SharedVolume, VOLUMES, volumeNameOf } from './mounts.ts'

export class SharedVolumes {
  /** `data` is the app's FLEET_DATA. */
  constructor(
    private readonly app: string,
    private readonly data: string,
  ) {}

  /** Marks the mounts of the stack's volumes. Throws `refused` if the app is not in a stack (S5). */
  assign(mounts: readonly Mount[], { sharedVolumes = [], stack, network }: RunSettings): Mount[] {
    const isMember = stack !== undefined && network === 'private' && settings.nameInStack(this.app, stack) !== undefined
    if (sharedVolumes.length > 0 && !isMember)
      throw new FleetError(
        'refused',
        `cannot mount the shared volume ${sharedVolumes[0]}: ${this.app} is not in a stack; set "stack", or remove run.sharedVolumes`,
      )
    return mounts.map(mount => {
      const name = volumeNameOf(mount)
      const owner = name && (sharedVolumes.includes(name) ? stack : this.formerStackOf(name))
      return owner ? { ...mount, shared: { stack: owner, name, data: StackData.beside(this.data, owner) } } : mount
    })
  }

  /** Throws `refused` if the app would start without the data of one of its shared volumes (D1). Changes nothing. */
  async verify(mounts: readonly Mount[]): Promise<void> {
    for (const { shared } of mounts) if (shared !== undefined) await this.mustAdopt(shared)
  }

  /** Throws `refused` if a new shared volume would take the place of data that the `current` mounts have. */
  async verifyChange(current: readonly Mount[], next: readonly Mount[]): Promise<void> {
    for (const { shared, source, target } of next) {
      const before = current.find(mount => mount.target === target && mount.kind === 'data' && !mount.shared)
      if (shared === undefined || before === undefined || before.source === source) continue
      const [from, to] = [join(this.data, before.source), join(shared.data.path, source)]
      if ((await volumeContents(from)) === 'none' || (await volumeContents(to)) !== 'none') continue
      throw new FleetError(
        'refused',
        `the shared volume for ${target} is empty, and the app's data is in ${from}; run "fleetctl undeploy ${this.app}", ` +
          `which keeps the data, then "mkdir -p ${dirname(to)} && cp -aT ${from} ${to}" on this host, and deploy again`,
      )
    }
  }

  /** Call before the volume is used. `isMain` is false for a container that may run beside an earlier release. */
  async join(shared: SharedVolume, owners: DataOwners | undefined, isMain: boolean): Promise<void> {
    const { name, data: stack } = shared
    await exclusively(stack.path, async () => {
      await owners?.claimStack(shared.stack)
      await stack.create()
      // Again, to record the directory if it is new.
      await owners?.claimStack(shared.stack)
      const mustAdopt = await this.mustAdopt(shared)
      // The record comes first, so that an earlier release finds the data at any instant.
      await stack.addUser(name, this.app)
      if (!mustAdopt && !isMain) return
      const volumes = openBeneath(await realpath(this.data), VOLUMES)
      try {
        if (volumes?.child(name)?.use(() => true) === undefined) return
        // Left in place, the empty volume would be what a rollback mounts.
        if (!mustAdopt) return await eraseEntry(volumes, name)
        await erase(stack.volume(name))
        renameSync(volumes.entry(name), stack.volume(name))
        await Promise.all([volumes.path, stack.volumes].map(syncDirectory))
      } finally {
        volumes?.close()
      }
    })
  }

  /** A release that has a volume as its own, as after a rollback, gets the one that the app has shared since. */
  private formerStackOf(name: string): string | undefined {
    if (existsSync(join(this.data, VOLUMES, name))) return undefined
    return possibleStacksOf(this.app).find(stack => StackData.beside(this.data, stack).isUsedBy(name, this.app))
  }

  /** Whether the app's own volume of this name has to become the shared one. Throws `refused` if neither can be used. */
  private async mustAdopt({ name, data: stack }: SharedVolume): Promise<boolean> {
    const [own, shared] = [join(this.data, VOLUMES, name), stack.volume(name)]
    const others = stack.usersOf(name).filter(app => app !== this.app)
    const isLost = !existsSync(shared) && others.some(app => stack.wasSeenBy(name, app))
    // An app that has seen the volume has a guard of its own, which an operator can override.
    if (isLost && !stack.wasSeenBy(name, this.app))
      throw new FleetError(
        'refused',
        `the shared volume ${shared}, which ${others.join(' and ')} used, is missing; mount or restore it, or create the directory to start without its data`,
      )
    if (!existsSync(own) || lstatSync(own).isSymbolicLink()) return false
    const isFree = !existsSync(shared) || (others.length === 0 && (await volumeContents(shared)) === 'none')
    if (isFree && (await this.canMove(own, name, stack))) return true
    if ((await volumeContents(own)) === 'none') return false
    const cause = isFree ? 'is on another file system' : 'the stack has a volume of that name already'
    throw new FleetError(
      'refused',
      `cannot share the volume ${name}: ${own} has data, and ${cause}; run "fleetctl undeploy ${this.app}", ` +
        `which keeps the data, then move the files that you need to ${shared}, delete ${own}, and deploy again`,
    )
  }

  /** Whether one rename can move the volume, which a container that has it mounted does not notice. */
  private async canMove(own: string, name: string, stack: StackData): Promise<boolean> {
    const ends = await Promise.all([own, stack.volume(name)].map(resolved))
    const to = await stat(existsSync(stack.volumes) ? stack.volumes : dirname(stack.path))
    return to.dev === (await stat(own)).dev && !(await readMounts()).some(({ point }) => ends.includes(point))
  }
}
