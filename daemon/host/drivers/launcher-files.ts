import { access, constants, mkdir, readFile, readlink, rename, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import { syncDirectory, unlessMissing, writeDurably } from '../../base/state/index.ts'

// The files in LAYER/launch that fleetd shares with fleetd-launcher, described in daemon/host/launcher. The files'
// names and meanings must never change, because an installed launcher is older than the fleetd that it starts.

/** The period in which a new fleetd must become healthy, or the launcher rolls it back. */
export interface Trial {
  readonly seconds: number
  /** The slot to roll back to, or null for the fleetd installed by the system package. */
  readonly back: string | null
}

/** A slot whose fleetd the launcher has rolled back. */
export interface LauncherRollback {
  readonly slot: string
  readonly reason: string
}

export interface LauncherFiles {
  /** The slot that the launcher starts, or null for the fleetd installed by the system package. */
  current(): Promise<string | null>
  trial(): Promise<Trial | undefined>
  refused(): Promise<LauncherRollback | undefined>
  /** Sets a trial period for the next fleetd that the launcher starts. Must be called before `point`. */
  beginTrial(trial: Trial): Promise<void>
  /** Makes the launcher start this slot's fleetd from now on. Throws `refused` if the slot has no such executable. */
  point(slot: string): Promise<void>
  /** Makes the launcher start the packaged fleetd from now on. */
  unpoint(): Promise<void>
  /** Ends the running fleetd's trial period, so that the launcher does not roll it back. */
  endTrial(): Promise<void>
  /** Clears the record of a rollback, so that the slot can be tried again. */
  clearRollback(): Promise<void>
}

const NONE = '-'

/** `directory` is the layer's directory, and `program` the path of fleetd within a slot. */
export function createLauncherFiles(directory: string, program: string): LauncherFiles {
  const folder = join(directory, 'launch')
  const file = (name: string): string => join(folder, name)
  const targetOf = (slot: string | null): string => (slot === null ? NONE : `../slots/${slot}/${program}`)
  const remove = async (name: string): Promise<void> => {
    await rm(file(name), { force: true })
    await syncDirectory(folder)
  }

  return {
    async current() {
      await mkdir(folder, { recursive: true, mode: 0o755 })
      return slotOf(await unlessMissing(readlink(file('current'))))
    },
    trial: async () => parseTrial(await unlessMissing(readFile(file('trial'), 'utf8'))),
    refused: async () => parseRefused(await unlessMissing(readFile(file('refused'), 'utf8'))),
    beginTrial: ({ seconds, back }) => writeDurably(file('trial'), `${seconds} ${targetOf(back)}\n`),
    async point(slot) {
      await access(join(folder, targetOf(slot)), constants.X_OK).catch(error => {
        throw new FleetError('refused', `the image has no executable ${program}; check the layer's "program" setting`, {
          cause: error,
        })
      })
      const next = file('current.new')
      await rm(next, { force: true })
      await symlink(targetOf(slot), next)
      await rename(next, file('current'))
      await syncDirectory(folder)
    },
    unpoint: () => remove('current'),
    endTrial: () => remove('trial'),
    clearRollback: () => remove('refused'),
  }
}

export function parseTrial(text: string | undefined): Trial | undefined {
  const [, seconds, target] = /^(\d{1,9}) (\S+)\n/.exec(text ?? '') ?? []
  return target === undefined ? undefined : { seconds: Number(seconds), back: slotOf(target) }
}

export function parseRefused(text: string | undefined): LauncherRollback | undefined {
  const [, target, reason = ''] = /^(\S+) (.*)\n/.exec(text ?? '') ?? []
  const slot = slotOf(target)
  return slot === null ? undefined : { slot, reason }
}

/** The slot that a link's target is in. */
function slotOf(target: string | undefined): string | null {
  return /^\.\.\/slots\/([a-i])\//.exec(target ?? '')?.[1] ?? null
}
