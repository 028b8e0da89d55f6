// The `--env` flag for commands that only need the environment's group. `deploy` has a separate `--env` flag, which
// applies all of the environment's settings.
import { FleetError } from '../../protocol/errors.ts'
import { warnOfIgnored } from '../input/flag-warnings.ts'
import type { CommandAction, Flag } from '../spec.ts'

export const ENV: Flag = {
  flags: '--env <environment>',
  help: 'use the group that ./deploy.yaml sets for this environment',
}

interface Options {
  readonly env?: string
  readonly group?: string
}

/** Wraps an action to translate `--env` into `--group`. `takesApp` says that the action's first argument is an app. */
export const withEnv =
  (action: CommandAction, { takesApp = true } = {}): CommandAction =>
  async (context, ...args) => {
    const given: Options = args.at(-1) ?? {}
    const { env, ...options } = given
    if (options.group !== undefined) warnOfIgnored(context, given, ['env'], 'with --group')
    const group = options.group ?? (env === undefined ? undefined : await groupOf(env, takesApp ? args[0] : undefined))
    return action(context, ...args.slice(0, -1), { ...options, ...(group !== undefined && { group }) } as never)
  }

async function groupOf(environment: string, app: string | undefined): Promise<string> {
  const { path, chosen, all } = await (await import('./file/file.ts')).readDestinations('.', environment)
  if (chosen.group === undefined)
    throw new FleetError(
      'bad-input',
      `${path}: environment ${environment} does not set a group; set its "group", or use --group`,
    )
  // An app's name can differ between environments. Reject a name from another environment, because it could select a
  // different app in this group.
  if (app !== undefined && app !== chosen.layer && all.some(({ layer }) => layer === app))
    throw new FleetError(
      'bad-input',
      `in environment ${environment} the app is named ${chosen.layer}, not ${app}; use ${chosen.layer} as the app name`,
    )
  return chosen.group
}
