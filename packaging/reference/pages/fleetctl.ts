import { EXIT_CODES } from '../../../cli/program.ts'
import type { Flag } from '../../../cli/spec.ts'
import { commands, type Documented, globalFlags } from '../../commands.ts'
import { code, fence, page, prose, table } from '../markdown.ts'

const EXIT_CAUSES: Readonly<Record<string, string>> = {
  0: 'The command succeeded.',
  1: 'Any failure without a code of its own, including a first release that failed.',
  2: 'A flag, an argument or a file is invalid.',
  3: 'The release failed, and the rollout was undone.',
  4: 'The rollout is paused. `fleetctl rollout status` says why.',
  5: 'The key, the token, the policy or a host does not allow it. The message names the rule.',
  6: 'Another rollout is in progress, a version or file exists already, or a name is ambiguous.',
  7: "Too few of the group's voters answered.",
  8: 'The daemon, a peer or another resource cannot be reached.',
  9: 'The time limit passed.',
}

export function fleetctlPage(): string {
  const sections = commands()
  return page('fleetctl', [
    '`fleetctl` controls a fleet through any one of its daemons. Every command takes the [global options](#global-options),\nand ends with one of the [exit codes](#exit-codes).',
    table(
      ['Subject', 'Commands'],
      sections.map(each => [each.heading, each.commands.map(linkTo).join(', ')]),
    ),
    ...sections.flatMap(each => [`## ${each.heading}`, ...each.commands.flatMap(commandSection)]),
    '## Global options',
    flagTable(globalFlags()),
    '## Exit codes',
    table(
      ['Code', 'Meaning', 'Cause'],
      Object.entries(EXIT_CODES).map(([exit, meaning]) => [exit, meaning, EXIT_CAUSES[exit]!]),
    ),
  ])
}

const nameOf = ({ whole }: Documented): string => whole.replace(/ [<[].*/, '')

const linkTo = (command: Documented): string =>
  `[${nameOf(command)}](#fleetctl-${nameOf(command).replaceAll(' ', '-')})`

function commandSection(command: Documented): string[] {
  const { whole, summary, example, flags = [] } = command
  return [
    `### fleetctl ${nameOf(command)}`,
    `${prose(summary)}.`,
    fence('text', `Usage: fleetctl ${whole}\n\nExample:\n  ${example}`),
    ...(flags.length === 0 ? [] : [flagTable(flags)]),
  ]
}

const flagTable = (all: readonly Flag[]): string =>
  table(
    ['Option', 'Description'],
    all.map(({ flags, help, required }) => [code(flags), required ? `${help} (required)` : help]),
  )
