import type { Command, Option } from 'commander'

/** A completion and its description. */
export interface Completion {
  readonly word: string
  readonly help: string
}

/** The kinds of names whose completions must be fetched from the daemon. */
export const LIVE = ['node', 'image', 'group', 'zone', 'layer', 'service', 'evidence', 'generation'] as const
export type Live = (typeof LIVE)[number]

/** Describes where the completions for the last word of a command line come from. */
export interface CompletionRequest {
  /** The matching completions that are known without querying the daemon. */
  readonly words: readonly Completion[]
  readonly live?: Live
  /** Set if the environment names in the deploy file should be offered. */
  readonly environments?: true
  readonly files: boolean
  /** The partial last word. For `--flag=value`, only the value. */
  readonly typed: string
  /** The `--flag=` prefix to put back in front of every candidate. */
  readonly before: string
  /** The directory or file that `deploy` was given. */
  readonly place: string | undefined
  /** Options earlier on the line, by name, such as `api` and `group`. */
  readonly given: Readonly<Record<string, string>>
}

/** Maps each usage placeholder, such as `<node>` or `[path]`, to the kind of value that completes it. */
const MEANING: Readonly<Record<string, Live | 'files'>> = {
  node: 'node',
  a: 'node',
  b: 'node',
  image: 'image',
  newer: 'image',
  group: 'group',
  zone: 'zone',
  layer: 'layer',
  app: 'layer',
  // The first argument of `jobs` is usually an app.
  run: 'layer',
  'app|stack': 'layer',
  digest: 'evidence',
  generation: 'generation',
  path: 'files',
  file: 'files',
  'plan.yaml': 'files',
}

/**
 * Parses a partial command line. Its last word, which may be empty, is the one to complete. `program` must have been
 * created for this line (see `createProgram`).
 */
export function wantedBy(program: Command, line: readonly string[]): CompletionRequest {
  const typed = line.at(-1) ?? ''
  const { command, positional, awaiting, given, onlyArguments } = readBefore(program, line.slice(0, -1))
  const place = command.name() === 'deploy' ? positional[0] : undefined
  const nothing = { words: [], files: false, typed, before: '', given, place }
  if (awaiting !== undefined) return { ...nothing, ...valuesOf(awaiting, typed) }
  if (typed.startsWith('-') && !onlyArguments) {
    const [, flag = '', value] = /^(--[\w-]+)=(.*)$/s.exec(typed) ?? []
    const option = optionOf(command, flag)
    if (option !== undefined && value !== undefined)
      return { ...nothing, ...valuesOf(option, value), typed: value, before: `${flag}=` }
    return { ...nothing, words: beginning(flagsOf(command), typed) }
  }
  if (command.commands.length > 0) {
    const words = command.commands.map(each => ({ word: each.name(), help: each.description() }))
    return { ...nothing, words: beginning(words, typed) }
  }
  const declared = command.registeredArguments
  const argument = declared[Math.min(positional.length, declared.length - 1)]
  if (argument === undefined || (positional.length >= declared.length && !argument.variadic)) return nothing
  if (argument.argChoices !== undefined)
    return { ...nothing, words: beginning(argument.argChoices.map(toCandidate), typed) }
  return { ...nothing, ...meaningOf(command.name() === 'services' ? 'service' : argument.name()) }
}

interface Before {
  readonly command: Command
  /** The positional arguments that have been typed so far. */
  readonly positional: readonly string[]
  /** The option whose value comes next. */
  readonly awaiting: Option | undefined
  readonly given: Readonly<Record<string, string>>
  /** True after `--`, where no word is treated as an option. */
  readonly onlyArguments: boolean
}

function readBefore(program: Command, words: readonly string[]): Before {
  let command = program
  const positional: string[] = []
  let awaiting: Option | undefined
  let onlyArguments = false
  const given: Record<string, string> = {}
  for (const word of words) {
    if (awaiting !== undefined) {
      given[awaiting.attributeName()] = word
      awaiting = undefined
    } else if (onlyArguments) positional.push(word)
    else if (word === '--') onlyArguments = true
    else if (word.startsWith('-') && word !== '-') {
      const at = word.indexOf('=')
      const option = optionOf(command, at < 0 ? word : word.slice(0, at))
      if (option === undefined || !takesValue(option)) continue
      if (at < 0) awaiting = option
      else given[option.attributeName()] = word.slice(at + 1)
    } else {
      const next = command.commands.find(each => each.name() === word)
      if (next === undefined) positional.push(word)
      else command = next
    }
  }
  return { command, positional, awaiting, given, onlyArguments }
}

const takesValue = (option: Option): boolean => option.required || option.optional

/** Finds an option on the command or one of its parents. */
function optionOf(command: Command, flag: string): Option | undefined {
  for (let at: Command | null = command; at !== null; at = at.parent) {
    const found = at.options.find(option => option.long === flag || option.short === flag)
    if (found !== undefined) return found
  }
  return undefined
}

function flagsOf(command: Command): Completion[] {
  const flags: Completion[] = []
  for (let at: Command | null = command; at !== null; at = at.parent)
    flags.push(...at.options.map(option => ({ word: option.long!, help: option.description })))
  return [...flags, { word: '--help', help: 'show help and an example' }]
}

type Candidates = Pick<CompletionRequest, 'words' | 'files' | 'live' | 'environments'>

function valuesOf(option: Option, typed: string): Candidates {
  const { choices } = (option.parseArg ?? {}) as { choices?: readonly string[] }
  if (choices !== undefined) return { words: beginning(choices.map(toCandidate), typed), files: false }
  return meaningOf(/[<[]([^>\]]*)[>\]]/.exec(option.flags)?.[1] ?? '')
}

function meaningOf(placeholder: string): Candidates {
  if (placeholder === 'environment') return { words: [], files: false, environments: true }
  const meaning = placeholder === 'service' ? 'service' : MEANING[placeholder]
  if (meaning === 'files') return { words: [], files: true }
  return meaning === undefined ? { words: [], files: false } : { words: [], files: false, live: meaning }
}

const toCandidate = (word: string): Completion => ({ word, help: '' })

export const beginning = (candidates: readonly Completion[], typed: string): Completion[] =>
  candidates.filter(({ word }) => word.startsWith(typed))
