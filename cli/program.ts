import { Command, Option } from 'commander'
import { ALERTS, NOTIFY } from './alerts/commands.ts'
import { APPS } from './apps/commands.ts'
import { DATA } from './apps/data/commands.ts'
import { JOBS } from './apps/jobs/commands.ts'
import { SECRET } from './apps/secrets/commands.ts'
import { COMPLETION } from './completion/commands.ts'
import { CONTEXT } from './connection/contexts/commands.ts'
import type { GlobalOptions } from './context.ts'
import { DOCTOR } from './doctor/commands.ts'
import { EVENTS } from './events/commands.ts'
import { HEADINGS } from './help/headings.ts'
import { commandHelp, groupHelp, programHelp } from './help/screens.ts'
import { HOST, UPGRADE } from './hosts/commands.ts'
import { IMAGE } from './images/commands.ts'
import type { FlagUse } from './input/flag-warnings.ts'
import { duration, oneOf } from './input/values.ts'
import { MEMBERS, NODE } from './nodes/commands.ts'
import { DRIFT, EVIDENCE, HOTFIX } from './nodes/drift/commands.ts'
import { LEDGER, ROLLOUT } from './rollouts/commands.ts'
import { type Group, nameOf, type Section, type Spec } from './spec.ts'
import { AUDIT, INVITES, KEY, POLICY, TRUST } from './trust/commands.ts'
import { UI } from './ui/commands.ts'
import { USAGE } from './usage/commands.ts'

const GROUPS: readonly Group[] = [
  HOST,
  CONTEXT,
  SECRET,
  DATA,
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
  NOTIFY,
]

const COMMANDS: readonly Spec[] = [
  ...APPS,
  ...JOBS,
  ...USAGE,
  ...UI,
  ...TRUST,
  ...MEMBERS,
  ...EVENTS,
  ...DRIFT,
  ALERTS,
  DOCTOR,
  UPGRADE,
  COMPLETION,
]

/** The definitions of all commands and command groups. */
export const TREE = { commands: COMMANDS, groups: GROUPS } as const

const BY_NAME: ReadonlyMap<string, Spec | Group> = new Map([...COMMANDS, ...GROUPS].map(each => [nameOf(each), each]))

/** All commands, grouped under their headings for --help, the man page and the reference. */
export const SECTIONS: readonly Section[] = HEADINGS.map(({ heading, names }) => ({
  heading,
  entries: names.map(name => BY_NAME.get(name)!),
}))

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
 * Builds the command-line parser. To keep startup fast, registers subcommands only for the command group named in
 * `argv`. Registering all subcommands would take as long as running a command.
 */
export function createProgram(version: string, argv: readonly string[], perform: Perform): Command {
  const program = new Command('fleetctl')
    .helpCommand(false)
    .option(
      '--api <addr>',
      "the daemon's address: unix:PATH, HOST:PORT, https://HOST:PORT or ssh://USER@HOST (env FLEETCTL_API)",
    )
    .option('--context <name>', 'use this saved context instead of the current one (env FLEETCTL_CONTEXT)')
    .option(
      '--api-token-file <file>',
      'read the API token for an https:// address from this file, with mode 0600 (env FLEETCTL_API_TOKEN_FILE)',
    )
    .option(
      '--api-fingerprint <sha256>',
      `the expected fingerprint of the daemon's TLS certificate, as "fleetctl info" prints it on its host (env FLEETCTL_API_FINGERPRINT; default: use the trusted CAs)`,
    )
    .addOption(
      new Option('--format <format>', 'text (default) or json').default('text').argParser(oneOf('text', 'json')),
    )
    .addOption(
      new Option('--timeout <time>', 'time limit for the command (default: 10s per request)').argParser(duration),
    )
    .option('--wide', 'show every column of a table, and keep each row on one line')
    .option('--no-color', 'disable colour (env NO_COLOR)')
    .option(
      '--key <file>',
      'operator, publisher or deployer key (env FLEETCTL_KEY, a file or the key itself; default: ~/.config/fleetctl/operator.key)',
    )
  setHelp(quiet(program), width => {
    const flags = program.options.map(({ flags, description }) => ({ flags, help: description }))
    return programHelp({ sections: SECTIONS, flags, exitCodes: EXIT_CODES }, width)
  })
  // Accept the global --version only as the first argument, because `image build` has its own --version.
  if (argv[0] === '--version') program.version(version, '--version', 'print the version of fleetctl')
  for (const spec of COMMANDS) add(program, spec, perform)
  for (const group of GROUPS) {
    const parent = quiet(program.command(group.name)).description(group.summary).helpCommand(false)
    setHelp(parent, width => groupHelp(group, width))
    if (argv.includes(group.name)) for (const spec of group.commands) add(parent, spec, perform)
  }
  return program
}

/**
 * Returns a list that collects every flag value during parsing. Commander itself keeps only the last value of a
 * repeated flag.
 */
export function recordFlags(command: Command, uses: FlagUse[] = []): readonly FlagUse[] {
  for (const option of command.options.filter(({ required }) => required))
    command.on(`option:${option.name()}`, (text: string) =>
      uses.push({ name: `--${option.name()}`, text, parse: option.parseArg as FlagUse['parse'] }),
    )
  for (const each of command.commands) recordFlags(each, uses)
  return uses
}

/** Makes commander print help and the version to `stdout`, instead of the process's own stream. */
export function printTo(command: Command, stdout: NodeJS.WriteStream): void {
  command.configureOutput({ writeOut: text => void stdout.write(text) })
  for (const each of command.commands) printTo(each, stdout)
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
  setHelp(command, width => commandHelp(pathOf(command), spec, width))
  command.action(async (...given: unknown[]) => {
    const args = given.slice(0, -1) // arguments and options; commander appends the command itself
    const { timeout, ...options } = command.optsWithGlobals() as GlobalOptions
    if (timeout === undefined) return perform(pathOf(command), options, spec.load, args)
    if (spec.ownTimeout !== true) return perform(pathOf(command), { ...options, timeout }, spec.load, args)
    await perform(pathOf(command), options, spec.load, [...args.slice(0, -1), { ...(args.at(-1) as object), timeout }])
  })
}

const HELP_COLUMNS = 100

function setHelp(command: Command, text: (width: number) => string): void {
  command
    .configureOutput({ getOutHelpWidth: () => Math.min(process.stdout.columns || HELP_COLUMNS, HELP_COLUMNS) })
    .configureHelp({ formatHelp: (_, { helpWidth }) => text(helpWidth!) })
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
