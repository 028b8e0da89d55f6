import { Command, Option } from 'commander'
import { APPS } from './apps/commands.ts'
import { SECRET } from './apps/secrets/commands.ts'
import { COMPLETION } from './completion/commands.ts'
import { CONTEXT } from './connection/contexts/commands.ts'
import type { GlobalOptions } from './context.ts'
import { DOCTOR } from './doctor/commands.ts'
import { EVENTS } from './events/commands.ts'
import { HOST, UPGRADE } from './hosts/commands.ts'
import { IMAGE } from './images/commands.ts'
import type { FlagUse } from './input/flag-warnings.ts'
import { duration, oneOf } from './input/values.ts'
import { MEMBERS, NODE } from './nodes/commands.ts'
import { DRIFT, EVIDENCE, HOTFIX } from './nodes/drift/commands.ts'
import { LEDGER, ROLLOUT } from './rollouts/commands.ts'
import type { Group, Spec } from './spec.ts'
import { AUDIT, INVITES, KEY, POLICY, TRUST } from './trust/commands.ts'

const GROUPS: readonly Group[] = [
  HOST,
  CONTEXT,
  SECRET,
  IMAGE,
  ROLLOUT,
  NODE,
  LEDGER,
  HOTFIX,
  EVIDENCE,
  AUDIT,
  INVITES,
  POLICY,
  KEY,
]

/** The order of the top-level commands in --help. One that is not named here comes last. */
const HELP_ORDER: readonly string[] = [
  'deploy status ps scale restart rollback undeploy logs run jobs',
  'init invite members services promises report rtt info doctor version join leave shutdown revoke tags',
  'event events query reachability force-leave monitor',
  'taint divergence drift why upgrade completion',
].flatMap(line => line.split(' '))

function helpPosition({ usage }: Spec): number {
  const at = HELP_ORDER.indexOf(usage.split(' ')[0]!)
  return at === -1 ? HELP_ORDER.length : at
}

const COMMANDS: readonly Spec[] = [
  ...APPS,
  ...TRUST,
  ...MEMBERS,
  ...EVENTS,
  ...DRIFT,
  DOCTOR,
  UPGRADE,
  COMPLETION,
].sort((a, b) => helpPosition(a) - helpPosition(b))

/** Every command as data. --help, the man page and docs/reference.md are generated from it. */
export const TREE = { commands: COMMANDS, groups: GROUPS } as const

export const EXIT_CODES: Readonly<Record<number, string>> = {
  0: 'done',
  1: 'failed',
  2: 'usage',
  3: 'rolled back',
  4: 'paused',
  5: 'refused',
  6: 'conflict',
  7: 'no quorum',
  8: 'unreachable',
  9: 'timed out',
}

/** Runs a parsed command, given its name, the global options, its action's loader and its arguments. */
export type Perform = (
  what: string,
  options: GlobalOptions,
  load: Spec['load'],
  args: readonly unknown[],
) => Promise<void>

/**
 * Builds the command-line parser. Only the group that `argv` names gets its subcommands, because building all of them
 * takes as long as running one.
 */
export function createProgram(version: string, argv: readonly string[], perform: Perform): Command {
  const program = new Command('fleetctl')
    .description('Control a fleet through one of its fleetd daemons.')
    .helpCommand(false)
    .option(
      '--api <addr>',
      "the daemon's address: unix:PATH, HOST:PORT, https://HOST:PORT or ssh://USER@HOST (env FLEETCTL_API)",
    )
    .option('--context <name>', 'use this saved context instead of the current one (env FLEETCTL_CONTEXT)')
    .option('--api-token-file <file>', 'the token for https://, in a file of mode 0600 (env FLEETCTL_API_TOKEN_FILE)')
    .option(
      '--api-fingerprint <sha256>',
      'the certificate to expect over https://, as "fleetctl info" prints it on that host (env FLEETCTL_API_FINGERPRINT; default: any that this host trusts)',
    )
    .addOption(new Option('--format <format>', 'text or json').default('text').argParser(oneOf('text', 'json')))
    .addOption(
      new Option('--timeout <time>', 'time limit for the command (default: 10s per request)').argParser(duration),
    )
    .option('--no-color', 'disable colour (env NO_COLOR)')
    .option(
      '--key <file>',
      'operator, publisher or deployer key (env FLEETCTL_KEY, a file or the key itself; default: ~/.config/fleetctl/operator.key)',
    )
    .configureHelp({ showGlobalOptions: true })
    .addHelpText(
      'after',
      `
Example:
  fleetctl init && fleetctl invite      create a fleet and a token for the next host
  fleetctl COMMAND --help               show a command's flags and an example

Exit: ${Object.entries(EXIT_CODES)
        .map(each => each.join(' '))
        .join(', ')}`,
    )
  quiet(program)
  // Only as the first argument, because `image build` has its own --version.
  if (argv[0] === '--version') program.version(version, '--version', 'print the version of fleetctl')
  for (const spec of COMMANDS) add(program, spec, perform)
  for (const group of GROUPS) {
    const parent = quiet(program.command(group.name)).description(group.summary).helpCommand(false)
    if (argv.includes(group.name)) for (const spec of group.commands) add(parent, spec, perform)
  }
  return program
}

/** Returns a list to which parsing adds each use of a flag with a value. Commander keeps only the result. */
export function recordFlags(command: Command, uses: FlagUse[] = []): readonly FlagUse[] {
  for (const option of command.options.filter(({ required }) => required))
    command.on(`option:${option.name()}`, (text: string) =>
      uses.push({ name: `--${option.name()}`, text, parse: option.parseArg as FlagUse['parse'] }),
    )
  for (const each of command.commands) recordFlags(each, uses)
  return uses
}

function add(parent: Command, spec: Spec, perform: Perform): void {
  const command = quiet(parent.command(spec.usage)).description(spec.summary)
  if (spec.choices !== undefined) command.registeredArguments[0]!.choices(spec.choices)
  for (const { flags, help, parse, required } of spec.flags ?? []) {
    const option = new Option(flags, help)
    if (parse !== undefined) option.argParser(parse as (text: string) => unknown)
    if (required === true) option.makeOptionMandatory()
    command.addOption(option)
  }
  command.addHelpText('after', `\nExample:\n  ${spec.example}`)
  command.action(async (...given: unknown[]) => {
    const args = given.slice(0, -1) // arguments and options; commander appends the command itself
    const { timeout, ...options } = command.optsWithGlobals() as GlobalOptions
    if (timeout === undefined) return perform(pathOf(command), options, spec.load, args)
    if (spec.ownTimeout !== true) return perform(pathOf(command), { ...options, timeout }, spec.load, args)
    await perform(pathOf(command), options, spec.load, [...args.slice(0, -1), { ...(args.at(-1) as object), timeout }])
  })
}

/** Makes commander throw its errors instead of printing them; run.ts prints them. */
function quiet(command: Command): Command {
  return command
    .exitOverride()
    .configureOutput({ writeErr: () => undefined })
    .showSuggestionAfterError(true)
}

/** A command's full name without the program's, such as `image build`. */
export function pathOf(command: Command): string {
  const names: string[] = []
  for (let at: Command | null = command; at?.parent != null; at = at.parent) names.unshift(at.name())
  return names.join(' ')
}
