import { createRequire } from 'node:module'
import { join } from 'node:path'

// Prints the commands and settings of the source tree in the working directory as JSON. The tests also run this script
// in the source trees of old releases.

const load = (path: string) => import(join(process.cwd(), path))
const z = createRequire(join(process.cwd(), 'package.json'))('zod')
const { commands, globalFlags } = await load('packaging/commands.ts')
const { EXIT_CODES } = await load('cli/program.ts')
const { OPTIONS, variableOf } = await load('daemon/config/options.ts')
const { configSchema } = await load('daemon/config/schema.ts')

interface Flag {
  readonly flags: string
}
interface Command {
  readonly whole: string
  readonly flags?: readonly Flag[]
}

/** Lists a flag's short and long forms. The argument placeholder is only help text, so it is normalized to `VALUE`. */
const spellings = ({ flags }: Flag): string[] =>
  (flags.match(/(?<=^| )--?[\w-]+/g) ?? []).map(name => (/[<[]/.test(flags) ? `${name} VALUE` : name))

function describeCommand({ whole, flags = [] }: Command): string[] {
  const name = `fleetctl ${whole.replace(/ [<[].*/, '')}`
  const operands = whole.match(/[<[]/g) ?? []
  return [
    name,
    ...operands.map((_, at) => `${name} operand ${at + 1}`),
    ...flags.flatMap(spellings).map(flag => `${name} ${flag}`),
  ]
}

const options = Object.values<(Flag & { key: string })[]>(OPTIONS).flat()
const names = [
  ...commands().flatMap((section: { commands: Command[] }) => section.commands.flatMap(describeCommand)),
  ...globalFlags().flatMap((flag: Flag) => spellings(flag).map(name => `fleetctl ${name}`)),
  ...Object.entries(EXIT_CODES).map(([code, meaning]) => `exit ${code}: ${meaning}`),
  ...options.flatMap(option => [...spellings(option).map(flag => `fleetd ${flag}`), variableOf(option.key)]),
]
console.log(JSON.stringify({ names, config: z.toJSONSchema(configSchema, { io: 'input', unrepresentable: 'any' }) }))
