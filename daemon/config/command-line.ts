import { Command, CommanderError, Option } from 'commander'
import { FleetError } from '../../protocol/index.ts'
import { parseNumber, parseTags } from './environment.ts'
import { ALL_OPTIONS, flagOf, OPTIONS } from './options.ts'
import type { ConfigSource } from './source.ts'

export interface CommandLine {
  readonly source: ConfigSource
  readonly files: readonly string[]
  readonly checkOnly: boolean
}

/** Parses the flags. Throws `bad-input` naming the flag. Returns undefined after printing --help or --version. */
export function fromCommandLine(argv: readonly string[], version: string): CommandLine | undefined {
  const program = command(version)
  try {
    program.parse([...argv], { from: 'user' })
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    if (error.exitCode === 0) return undefined
    const message = error.message.replace(/^error: /, '').replace(/\s*\n\s*/g, ' ')
    throw new FleetError('bad-input', `${message}; see "fleetd --help"`)
  }
  const { config, checkConfig, ...flags } = program.opts<Record<string, unknown>>()
  const values: Record<string, unknown> = { ...flags }
  for (const { kind, key } of ALL_OPTIONS)
    if (kind === 'tags' && values[key] !== undefined) values[key] = parseTags(values[key] as string[], flagOf(key))
  for (const { key, kind } of ALL_OPTIONS)
    if (kind === 'number' && values[key] !== undefined) values[key] = parseNumber(String(values[key]), flagOf(key))
  return {
    source: { values, named: true, where: (path, key) => flagOf(key ?? String(path[0])) },
    files: (config as string[] | undefined) ?? [],
    checkOnly: checkConfig === true,
  }
}

function command(version: string): Command {
  const program = new Command('fleetd')
    .description(`${DESCRIPTION}\n\n${COMMAND_LINES}`)
    .usage('[--config FILE]... [FLAGS]')
    .allowExcessArguments(false)
    .configureHelp({ helpWidth: 100 })
    .configureOutput({ writeErr: () => undefined })
    .exitOverride()
    .optionsGroup('Configuration:')
    .option('--config <file>', 'Read settings and `layers` from this YAML file; later files win (repeatable)', collect)
    .option('--check-config', 'Validate the configuration and the files that it refers to, then exit')
    .version(version, '--version', 'Print the version and exit')
    .helpOption('--help', 'Print this help and exit')
  for (const [heading, options] of Object.entries(OPTIONS)) {
    program.optionsGroup(`${heading}:`)
    for (const { flags, help, kind } of options) {
      if (kind === 'list' || kind === 'lines' || kind === 'tags') program.option(flags, help, collect)
      else program.addOption(new Option(flags, help).default(undefined))
    }
  }
  return program.addHelpText('after', NOTES)
}

function collect(value: string, previous: string[] | undefined): string[] {
  return [...(previous ?? []), value]
}

/** Printed before the flags in --help and in the man page. */
export const DESCRIPTION = `\
Run a node of a peer-to-peer fleet. fleetd tracks members and their health, distributes images
between hosts, and rolls them out a few hosts at a time. It needs no central server.`

const COMMAND_LINES = `\
Examples:
  fleetd --init                               Create a fleet; add hosts with "fleetctl invite"
  fleetd --join fleet1.hKRp... --group web    Join a fleet with an invite
  fleetd --config /etc/fleetd.yaml            Read settings and layers from a file
  fleetd --config site.yaml --check-config    Validate a configuration
  fleetd --event-handler user:deploy=/usr/local/bin/deploy --event-handler 'query:uptime=uptime'
                                              Run a script for an event, and answer a query
  fleetd agent -config-dir /etc/serf          Run in place of "serf agent"; see fleetd agent -help`

const NOTES = `
Every flag is also a file key (--data-dir is dataDir) and an environment variable (FLEETD_DATA_DIR).
In a variable, separate list items with commas and event handlers with newlines.
Flags override variables, variables override files, and later files override earlier ones.
Lists are not merged. Layers can only be set in a file:

  layers:
    app:
      driver: process
      command: ["node", "server.js"]
      checks: [{ name: http, http: "http://127.0.0.1:8080/healthz" }]

SIGINT leaves the fleet and stops. SIGTERM stops without leaving. A second signal stops immediately.
SIGHUP reloads event handlers, tags, --quota, --min-free, transfer limits and the log level;
the rest needs a restart.
SIGUSR2 runs the garbage collector; /metrics then shows the remaining heap.`

/** Printed after the flags in the man page. */
export const EXAMPLES = `\n${COMMAND_LINES}\n${NOTES}`
