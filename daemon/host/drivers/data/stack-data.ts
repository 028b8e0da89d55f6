// The volumes that the apps of a stack share on this host. The stack's directory is beside their FLEET_DATA:
//
//   volumes/NAME                 what the apps mount
//   records/NAME/users/APP/ID    the app has used the volume, when that had the `directoryId` ID
//
// Only the daemon can enter it, so no setuid file of an app is of use on the host. The records are empty directories,
// which need no atomic write and do not count as data.
import { existsSync, readdirSync } from 'node:fs'
import { chmod, mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { erase, type LocalData } from '../../../../rollout/index.ts'
import { syncDirectory } from '../../../base/state/index.ts'
import { directoryId, eraseData, volumeContents } from './disk.ts'

/** An app's name starts with a letter or digit, so this cannot be the FLEET_DATA of an app. */
export const stackDirectoryName = (stack: string): string => `.stack-${stack}`

/** Lists the stacks that an app can be in, since its name begins with theirs. */
export const possibleStacksOf = (app: string): string[] =>
  [...app.matchAll(/-(?=.)/g)].map(({ index }) => app.slice(0, index))

const namesIn = (directory: string): string[] => (existsSync(directory) ? readdirSync(directory) : [])

export class StackData {
  readonly volumes: string

  constructor(readonly path: string) {
    this.volumes = join(path, 'volumes')
  }

  /** `data` is the FLEET_DATA of one of the stack's apps. */
  static beside(data: string, stack: string): StackData {
    return new StackData(join(dirname(data), stackDirectoryName(stack)))
  }

  volume(name: string): string {
    return join(this.volumes, name)
  }

  recordsOf(name: string): string {
    return join(this.path, 'records', name)
  }

  /** The apps that have used a volume, and have not been purged since. */
  usersOf(name: string): string[] {
    return namesIn(this.useOf(name, ''))
  }

  usedBy(app: string): string[] {
    return namesIn(this.recordsOf('')).filter(name => this.isUsedBy(name, app))
  }

  isUsedBy(name: string, app: string): boolean {
    return existsSync(this.useOf(name, app))
  }

  /** Whether the volume has ever existed while the app was its user. */
  wasSeenBy(name: string, app: string): boolean {
    return namesIn(this.useOf(name, app)).length > 0
  }

  async create(): Promise<void> {
    await mkdir(this.path, { recursive: true, mode: 0o700 })
    // An operator may have made it, to restore a volume.
    await chmod(this.path, 0o700)
    await mkdir(this.volumes, { recursive: true, mode: 0o755 })
  }

  /** Call before the app first touches the volume. */
  async addUser(name: string, app: string): Promise<void> {
    if (this.isUsedBy(name, app)) return
    await mkdir(this.useOf(name, app), { recursive: true })
    await syncDirectory(this.useOf(name, ''))
  }

  /** Where to note what the app has done with the volume. It changes when the volume is replaced. */
  async notesOf(name: string, app: string): Promise<string> {
    return join(this.useOf(name, app), String(await directoryId(this.volume(name))))
  }

  /** Makes the next start compare the project's files with those in a volume that was replaced. */
  async forgetFiles(name: string): Promise<void> {
    for (const file of namesIn(this.recordsOf(name)))
      if (file.startsWith('project-')) await erase(join(this.recordsOf(name), file))
  }

  /** Says what this host has of a volume that the app has used. */
  async inspect(name: string, app: string): Promise<LocalData> {
    if (existsSync(await this.notesOf(name, app))) return 'own'
    if ((await volumeContents(this.volume(name))) !== 'none') return 'restored'
    return this.wasSeenBy(name, app) ? 'none' : 'own'
  }

  /** Ends an app's use of its volumes, and deletes those that have no other user. Returns whether nothing is left. */
  async purge(app: string): Promise<boolean> {
    const names = this.usedBy(app)
    for (const name of names) {
      const isLast = this.usersOf(name).length === 1
      if (isLast) await eraseData(this.volume(name))
      await erase(isLast ? this.recordsOf(name) : this.useOf(name, app))
    }
    return names.length > 0 && [this.volumes, this.recordsOf('')].every(each => namesIn(each).length === 0)
  }

  private useOf(name: string, app: string): string {
    return join(this.recordsOf(name), 'users', app)
  }
}
