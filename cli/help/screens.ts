// Renders --help at three levels: fleetctl as a whole, a command group, and a single command.

import { block, fitted, unbroken } from '../output/fit.ts'
import { type Flag, type Group, nameOf, type Section, type Spec } from '../spec.ts'

type Item = readonly [term: string, text: string]

const GLOBAL_OPTIONS = 'For global options such as --context and --format, see "fleetctl --help".'

const FIRST_STEPS: readonly Item[] = [
  ['fleetctl host add root@alpha', 'Install fleetd on a host, and create a fleet'],
  ['fleetctl deploy ./shop', 'Deploy the app that shop/deploy.yaml describes'],
  ['fleetctl deploy --help', "Show a command's example and options"],
]

export interface Overview {
  readonly sections: readonly Section[]
  readonly flags: readonly Flag[]
  readonly exitCodes: Readonly<Record<number, string>>
}

export function programHelp({ sections, flags, exitCodes }: Overview, width: number): string {
  const termWidth = widestTerm(sections.flatMap(({ entries }) => entries.map(commandItem)))
  const codes = Object.entries(exitCodes).map(each => unbroken(each.join(' ')))
  return screen(width, [
    'Usage: fleetctl <command> [options]',
    'Deploy apps and manage a fleet through one of its fleetd daemons.',
    list('Example', FIRST_STEPS, width),
    ...sections.map(({ heading, entries }) => list(heading, entries.map(commandItem), width, termWidth)),
    `Exit codes:\n${block('  ', codes.join(', '), width)}`,
    list('Global options', flags.map(flagItem), width),
  ])
}

/** Renders the help of a command group, using the example of its first command. */
export function groupHelp({ name, summary, commands }: Group, width: number): string {
  return screen(width, [
    `Usage: fleetctl ${name} <command> [options]`,
    `${summary}.`,
    exampleOf(commands[0]!, width),
    list('Commands', commands.map(commandItem), width),
    `For a command's example and options, see "fleetctl ${name} <command> --help".\n${GLOBAL_OPTIONS}`,
  ])
}

/** Renders the help of one command. `path` is the command's full name, such as `image build`. */
export function commandHelp(path: string, spec: Spec, width: number): string {
  const { usage, summary, choices, flags = [] } = spec
  const operands = choices === undefined ? usage.split(' ').slice(1) : [`<${choices.join('|')}>`]
  const required = flags.filter(flag => flag.required).map(flag => flag.flags)
  const optional = flags.length > required.length ? ['[options]'] : []
  return screen(width, [
    ['Usage: fleetctl', path, ...optional, ...required, ...operands].join(' '),
    `${summary}.`,
    exampleOf(spec, width),
    ...flagLists(flags, width),
    GLOBAL_OPTIONS,
  ])
}

function flagLists(flags: readonly Flag[], width: number): string[] {
  const headingOf = (flag: Flag): string => flag.heading ?? 'Options'
  const termWidth = widestTerm(flags.map(flagItem))
  return [...new Set(flags.map(headingOf))].map(heading =>
    list(heading, flags.filter(flag => headingOf(flag) === heading).map(flagItem), width, termWidth),
  )
}

/** Formats a command's example. Wraps the indented explanations, but leaves command lines whole for copying. */
function exampleOf({ example }: Spec, width: number): string {
  const lines = `  ${example}`
    .split('\n')
    .map(line => (line.startsWith('    ') ? block('    ', line.trim(), width) : `  ${unbroken(line.trim())}`))
  return ['Example:', ...lines].join('\n')
}

function list(heading: string, items: readonly Item[], width: number, termWidth: number = widestTerm(items)): string {
  return [`${heading}:`, ...items.map(([term, text]) => block(`  ${term.padEnd(termWidth)}  `, text, width))].join('\n')
}

const commandItem = (entry: Spec | Group): Item => [nameOf(entry), entry.summary]
const flagItem = ({ flags, help }: Flag): Item => [flags, help]
const widestTerm = (items: readonly Item[]): number => Math.max(...items.map(([term]) => term.length))
const screen = (width: number, paragraphs: readonly string[]): string => `${fitted(paragraphs.join('\n\n'), width)}\n`
