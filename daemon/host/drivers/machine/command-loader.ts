import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { FleetError } from '../../../../protocol/index.ts'
import type { SlotName } from '../../../../rollout/index.ts'
import type { BootCommands } from '../config.ts'
import { outputOf, runInstallCommand } from '../install-command.ts'
import { type BootLoader, INITRD, KERNEL, type Partitions, SLOTS } from './boot-loader.ts'
import { timerScript } from './kernel-options.ts'

export interface CommandLoaderInit {
  readonly partitions: Partitions
  /** The layer's directory. */
  readonly directory: string
  /** Returns the environment for a boot command. `slot` is undefined if the command concerns no particular slot. */
  environment(slot: SlotName | undefined): Record<string, string>
  readonly log: Logger
}

/** Controls an arbitrary boot loader by running commands that the operator configures. */
export function createCommandLoader(commands: BootCommands, init: CommandLoaderInit): BootLoader {
  const { partitions, directory: cwd, log } = init
  const directoryOf = (slot: SlotName): string => join(cwd, 'boot', slot)
  const run = (name: 'try' | 'commit' | 'back', slot: SlotName, more: Record<string, string> = {}): Promise<void> => {
    const file = (base: string): string => [join(directoryOf(slot), base)].find(existsSync) ?? ''
    const about = { FLEET_DEVICE: partitions[slot].device, FLEET_KERNEL: file(KERNEL), FLEET_INITRD: file(INITRD) }
    return runInstallCommand(commands[name], { name, cwd, log, env: { ...init.environment(slot), ...about, ...more } })
  }
  return {
    needsEfi: false,
    directoryOf,
    async booted() {
      const said = await outputOf(commands.booted, { name: 'booted', cwd, env: init.environment(undefined) })
      const slot = SLOTS.find(each => [each, each.toUpperCase(), ...Object.values(partitions[each])].includes(said))
      if (slot !== undefined) return slot
      throw new FleetError('bad-input', `the "booted" command printed ${JSON.stringify(said)}, but must print a or b`)
    },
    async tried(slot) {
      if (commands.tried === undefined) return 'unknown'
      const said = await outputOf(commands.tried, { name: 'tried', cwd, env: init.environment(slot) })
      if (said === 'yes' || said === 'no') return said
      throw new FleetError('bad-input', `the "tried" command printed ${JSON.stringify(said)}, but must print yes or no`)
    },
    assertReady: async () => undefined,
    written: async () => undefined,
    try: (slot, seconds) => run('try', slot, { FLEET_TRIAL_SECONDS: `${seconds}`, FLEET_TIMER: timerScript(seconds) }),
    commit: slot => run('commit', slot),
    back: slot => run('back', slot),
  }
}
