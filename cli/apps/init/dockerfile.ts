// Extracts the base image, ports, volumes and health check from a Dockerfile.
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import ignore from 'ignore'
import { FleetError } from '../../../protocol/errors.ts'
import { decodeText } from '../../../protocol/input/text.ts'
import { readUpTo } from '../../input/read-input.ts'
import { interpolate } from '../compose/interpolate.ts'

const MAX_FILE_BYTES = 1024 * 1024

export interface ImageFacts {
  /** The external base image, found by following FROM through any earlier stages. */
  readonly base: string
  /** The EXPOSE ports, such as `80` or `53/udp`. Unknown variables in them are left unexpanded. */
  readonly ports: readonly string[]
  readonly volumes: readonly string[]
  readonly hasHealthcheck: boolean
}

export const NO_FACTS: ImageFacts = { base: '', ports: [], volumes: [], hasHealthcheck: false }

interface Stage extends ImageFacts {
  readonly variables: ReadonlyMap<string, string>
}

interface BuildSettings {
  readonly target?: string | undefined
  readonly args?: Readonly<Record<string, string>>
}

export async function readDockerfile(file: string, settings: BuildSettings = {}): Promise<ImageFacts> {
  const bytes = await readUpTo(file, MAX_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `cannot read ${file}: ${error.code}`)
  })
  if (bytes === undefined) throw new FleetError('bad-input', `cannot read ${file}: it is larger than 1 MiB`)
  return parseDockerfile(decodeText(bytes), settings)
}

/** Returns the facts of the `target` stage (default: the last), including those inherited from earlier stages. */
export function parseDockerfile(text: string, { target, args = {} }: BuildSettings = {}): ImageFacts {
  const stages = new Map<string, Stage>()
  let stage: Stage = { ...NO_FACTS, variables: new Map() }
  let global: Stage['variables'] | undefined
  let name = ''
  for (const [instruction, ...words] of instructionsOf(text)) {
    if (instruction === 'FROM') {
      global ??= stage.variables
      const [image = '', , as = ''] = words.filter(word => !word.startsWith('--'))
      const base = expand(image, global)
      stage = stages.get(base.toLowerCase()) ?? { ...NO_FACTS, base, variables: new Map() }
      name = as.toLowerCase()
    } else stage = apply(stage, instruction!, words, { args, global })
    stages.set(name, stage)
  }
  const { variables: _, ...facts } = stages.get(target?.toLowerCase() ?? name) ?? stage
  return facts
}

function apply(
  stage: Stage,
  instruction: string,
  words: readonly string[],
  { args, global }: { args: Readonly<Record<string, string>>; global: Stage['variables'] | undefined },
): Stage {
  const expanded = (): string[] => words.flatMap(word => expand(word, stage.variables).match(/[^\s[\],]+/g) ?? [])
  if (instruction === 'EXPOSE') return { ...stage, ports: [...new Set([...stage.ports, ...expanded()])] }
  if (instruction === 'VOLUME') return { ...stage, volumes: [...new Set([...stage.volumes, ...expanded()])] }
  if (instruction === 'HEALTHCHECK') return { ...stage, hasHealthcheck: words[0]?.toUpperCase() !== 'NONE' }
  if (instruction !== 'ENV' && instruction !== 'ARG') return stage
  const variables = new Map(stage.variables)
  const isOldForm = instruction === 'ENV' && !words[0]?.includes('=')
  for (const word of isOldForm ? [`${words[0]}=${words.slice(1).join(' ')}`] : words) {
    const [, key = '', written] = /^([^=]*)(?:=(.*))?$/s.exec(word) ?? []
    const given = instruction === 'ARG' && Object.hasOwn(args, key) ? args[key] : undefined
    const value = given ?? (written === undefined ? global?.get(key) : expand(written, stage.variables))
    if (value !== undefined) variables.set(key, value)
  }
  return { ...stage, variables }
}

function expand(text: string, variables: Stage['variables']): string {
  try {
    return interpolate(text, {
      place: '',
      lookUp: name => variables.get(name),
      unset: name => `$${name}`,
    })
  } catch {
    // Keep the text unexpanded: it may use an operator that this parser lacks. If the text is really invalid, the image
    // builder will report it.
    return text
  }
}

/** Yields each instruction as its upper-case keyword followed by its unquoted arguments. */
function* instructionsOf(text: string): Iterable<string[]> {
  const continued = /^(?:#.*\n)*?#\s*escape\s*=\s*`/i.test(text) ? /`[ \t]*\n/g : /\\[ \t]*\n/g
  const lines = text.split('\n').filter(line => !/^\s*(#|$)/.test(line))
  let heredocEnds: string[] = []
  for (const line of lines.join('\n').replaceAll(continued, '').split('\n')) {
    if (heredocEnds.length > 0) {
      if (line.trim() === heredocEnds[0]) heredocEnds.shift()
      continue
    }
    const [first = '', ...words] = line.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []
    heredocEnds = words.flatMap(word => /^<<-?["']?(\w+)["']?$/.exec(word)?.[1] ?? [])
    yield [first.toUpperCase(), ...words.map(word => word.replaceAll(/["']/g, ''))]
  }
}

/** Returns a warning if `COPY . .` would put the build context's .env file into the image. */
export async function contextWarning(context: string): Promise<string | undefined> {
  const file = join(context, '.env')
  if (!(await stat(file).catch(() => undefined))?.isFile()) return undefined
  const lists = ['.dockerignore', '.containerignore'].map(name => readFile(join(context, name), 'utf8').catch(() => ''))
  const patterns = (await Promise.all(lists)).join('\n').replaceAll(/^\.\//gm, '')
  if (ignore().add(patterns).ignores('.env')) return undefined
  return `the build can copy ${file} into the image, which the whole fleet can read; list the file in .dockerignore`
}
