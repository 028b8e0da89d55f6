import { expect, test } from 'vitest'
import { HEADINGS } from '../../../cli/help/headings.ts'
import { commandHelp, groupHelp, programHelp } from '../../../cli/help/screens.ts'
import { EXIT_CODES, SECTIONS, TREE } from '../../../cli/program.ts'
import { nameOf, type Spec } from '../../../cli/spec.ts'

const TOP_LEVEL = [...TREE.commands, ...TREE.groups]
const COMMANDS: ReadonlyMap<string, Spec> = new Map([
  ...TREE.commands.map(spec => [nameOf(spec), spec] as const),
  ...TREE.groups.flatMap(({ name, commands }) => commands.map(spec => [`${name} ${nameOf(spec)}`, spec] as const)),
])

const headingsIn = (help: string): string[] => help.match(/^\S.*(?=:$)/gm) ?? []

test('lists each command under exactly one help heading, with at most 15 commands per heading', () => {
  expect(HEADINGS.flatMap(({ names }) => names).sort()).toEqual(TOP_LEVEL.map(nameOf).sort())
  expect(HEADINGS.filter(({ names }) => names.length > 15)).toEqual([])
  expect(TREE.groups.filter(({ commands }) => commands.length > 15)).toEqual([])
})

test('the main help lists everyday commands first', () => {
  const help = programHelp({ sections: SECTIONS, flags: [], exitCodes: EXIT_CODES }, 80)
  expect(headingsIn(help).slice(0, 2)).toEqual(['Example', 'Everyday commands'])
  expect(headingsIn(help).at(-1)).toBe('Global options')
  for (const { summary } of TOP_LEVEL) expect(help).toContain(`  ${summary}\n`)
})

test('the help for a command group shows an example, then one line per command', () => {
  for (const group of TREE.groups) {
    const help = groupHelp(group, 100)
    expect(headingsIn(help)).toEqual(['Example', 'Commands'])
    for (const { summary } of group.commands) expect(help).toContain(`  ${summary}\n`)
  }
})

test("a command's help shows its usage, an example, its flags and one line about global options", () => {
  for (const [path, spec] of COMMANDS) {
    const [usage, , example, ...rest] = commandHelp(path, spec, 100).split('\n\n')
    expect(usage).toContain(`Usage: fleetctl ${path}`)
    expect(example).toContain(`Example:\n  ${spec.example.split('\n')[0]}`)
    expect(rest.pop()).toMatch(/^For global options.*\n$/)
    const lists = rest.map(list => list.match(/(?<=^ {2})-\S+( \S+)*/gm)!)
    expect(lists.flat().sort()).toEqual((spec.flags ?? []).map(({ flags }) => flags).sort())
    for (const list of lists) expect(list.length, path).toBeLessThanOrEqual(10)
  }
})

test.each([
  ['image build', '[options] --name <name> --version <version> <path>'],
  ['completion', '<bash|zsh|fish>'],
])('the usage line of "%s" shows the required flags and arguments', (path, rest) => {
  expect(commandHelp(path, COMMANDS.get(path)!, 100)).toContain(`Usage: fleetctl ${path} ${rest}\n`)
})
