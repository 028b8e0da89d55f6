import { EXIT_CODES } from '../cli/program.ts'
import { DESCRIPTION, EXAMPLES } from '../daemon/config/command-line.ts'
import { OPTIONS } from '../daemon/config/options.ts'
import { commands, globalFlags } from './commands.ts'
import { MANIFEST, sourceDate } from './project.ts'

// Generates the man pages from the same data as --help, in the man(7) macros that both groff and mandoc know.

interface Flag {
  readonly flags: string
  readonly help: string
}

/** Renders the fleetd(8) man page. */
export function fleetd(): string {
  return page('fleetd', 8, 'peer-to-peer fleet daemon', [
    section('SYNOPSIS', '.B fleetd', text('[--config FILE]... [FLAGS]')),
    section('DESCRIPTION', text(DESCRIPTION)),
    section(
      'OPTIONS',
      ...listOf([
        {
          flags: '--config <file>',
          help: 'Read settings and layers from this YAML file; later files win (repeatable)',
        },
        { flags: '--check-config', help: 'Validate the configuration and the files that it names, and exit' },
        { flags: '--version', help: 'Print the version and exit' },
        { flags: '--help', help: 'Print help and exit' },
      ]),
      ...Object.entries(OPTIONS).flatMap(([heading, options]) => [`.SS ${quoted(heading)}`, ...listOf(options)]),
    ),
    section('EXAMPLES AND MORE', verbatim(EXAMPLES.replace(/^\s*Examples:\n/, ''))),
    section(
      'FILES',
      ...listOf([
        { flags: '/etc/fleetd/fleetd.yaml', help: 'the configuration of the Debian package' },
        { flags: '/usr/lib/fleetd/schemas', help: 'JSON Schemas of fleetd.yaml and deploy.yaml, for editors' },
        {
          flags: '/var/lib/fleetd',
          help: 'the data directory: node key, ledger votes and images. Never restore it from a copy, because the node would forget its later votes',
        },
      ]),
    ),
    section(
      'EXIT STATUS',
      text('0 after a clean stop, 2 when flags or configuration are wrong, and as fleetctl otherwise.'),
    ),
    section('SEE ALSO', '.BR fleetctl (1)'),
  ])
}

/** Renders the fleetctl(1) man page, with all its commands. */
export function fleetctl(): string {
  return page('fleetctl', 1, 'control a fleetd fleet', [
    section('SYNOPSIS', '.B fleetctl', text('COMMAND [ARGUMENTS] [FLAGS]')),
    section('DESCRIPTION', text('Control a fleet through one of its fleetd daemons.')),
    section('OPTIONS', ...listOf(globalFlags())),
    section(
      'COMMANDS',
      ...commands().flatMap(({ heading, commands }) => [
        `.SS ${quoted(heading)}`,
        ...commands.flatMap(({ whole, summary, flags = [], example }) => [
          '.TP',
          `.B ${text(whole)}`,
          text(summary),
          ...(flags.length > 0 ? ['.RS', ...listOf(flags), '.RE'] : []),
          '.IP',
          verbatim(`  ${example}`),
        ]),
      ]),
    ),
    section(
      'EXIT STATUS',
      ...listOf(Object.entries(EXIT_CODES).map(([code, meaning]) => ({ flags: code, help: meaning }))),
    ),
    section('SEE ALSO', '.BR fleetd (8)'),
  ])
}

function page(name: string, part: number, what: string, sections: readonly string[]): string {
  const date = new Date(Number(sourceDate()) * 1000).toISOString().slice(0, 10)
  return (
    [
      `.TH ${name} ${part} ${date} ${quoted(`fleetd ${MANIFEST.version}`)}`,
      section('NAME', `${name} \\- ${text(what)}`),
      ...sections,
    ].join('\n') + '\n'
  )
}

const section = (heading: string, ...lines: readonly string[]): string =>
  [`.SH ${quoted(heading)}`, ...lines].join('\n')

const listOf = (flags: readonly Flag[]): string[] =>
  flags.flatMap(({ flags, help }) => ['.TP', `.B ${text(flags)}`, text(help)])

const verbatim = (block: string): string => `.nf\n${block.split('\n').map(text).join('\n')}\n.fi`

/** Escapes what roff would interpret: backslashes, hyphens, and a dot or quote at the start of a line. */
const text = (plain: string): string =>
  plain
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll("'", '\\(aq')
    .replaceAll('`', '\\(ga')
    .replace(/^\./gm, '\\&.')

const quoted = (plain: string): string => `"${text(plain).replaceAll('"', '\\(dq')}"`
