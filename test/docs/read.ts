import { TREE } from '../../cli/program.ts'
import type { Flag, Spec } from '../../cli/spec.ts'
import { ALL_OPTIONS } from '../../daemon/config/options.ts'
import { globalFlags } from '../../packaging/commands.ts'

// Extracts the parts of a Markdown document that can be checked against the code.

export interface Fence {
  readonly language: string
  readonly body: string
}

export const fencesOf = (markdown: string): Fence[] =>
  [...markdown.matchAll(/^```(\w*)\n([\s\S]*?)^```$/gm)].map(([, language, body]) => ({
    language: language!,
    body: body!,
  }))

const prose = (markdown: string): string => markdown.replaceAll(/^```[\s\S]*?^```$/gm, '')
const inlineOf = (markdown: string): string[] => [...prose(markdown).matchAll(/`([^`\n]+)`/g)].map(([, code]) => code!)

/** Returns the targets of local links and images, including any #anchor. */
export const linksOf = (markdown: string): string[] =>
  [...prose(markdown).matchAll(/\]\(([^)\s]+)\)/g)].map(([, to]) => to!).filter(to => !/^[a-z]+:/.test(to))

/** Returns the anchor that GitHub generates for each heading. */
export const headingsOf = (markdown: string): string[] =>
  [...prose(markdown).matchAll(/^#+ (.+)$/gm)].map(([, title]) =>
    title!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )

/** Project paths in inline code, such as `daemon/host/drift/` or `cli/spec.ts`. */
export const pathsOf = (markdown: string): string[] =>
  inlineOf(markdown).filter(code =>
    /^(protocol|membership|rollout|daemon|cli|test|bench|packaging|docs)\/[\w./*-]*$/.test(code),
  )

/** The fleetd, fleetctl and npm commands in `sh` fences and inline code. */
export const commandsOf = (markdown: string): string[] =>
  [
    ...fencesOf(markdown)
      .filter(({ language }) => language === 'sh')
      .flatMap(({ body }) => body.replaceAll('\\\n', ' ').split('\n')),
    ...inlineOf(markdown),
  ]
    .map(line => line.replace(/^\$ /, ''))
    .flatMap(line => line.split(/ && |; |[|] |\$\(|<\(/))
    .map(line =>
      line
        .replace(/ +#.*$/, '')
        .replace(/^(sudo|npx|time) /, '')
        .trim(),
    )
    .filter(line => /^(fleetctl|fleetd|npm run) [\w-]/.test(line))

const long = ({ flags }: Pick<Flag, 'flags'>): string => /--[\w-]+/.exec(flags)![0]
const GLOBAL = [...globalFlags().map(long), '--help', '--version']
const DAEMON = [...ALL_OPTIONS.map(long), '--config', '--check-config', '--help', '--version']

/** Returns an error message if a command line uses an unknown command, flag or npm script. */
export function problemIn(command: string, scripts: readonly string[]): string | undefined {
  const [program, ...words] = command
    .replaceAll(/"[^"]*"|'[^']*'/g, 'TEXT')
    .split(' -- ')[0]!
    .split(/\s+/)
  if (program === 'npm') return scripts.includes(words[1]!) ? undefined : `there is no script ${words[1]}`
  const flags = words.filter(word => /^--\w/.test(word)).map(word => word.replace(/=.*/, ''))
  if (program === 'fleetd') return unknown(flags, DAEMON)
  const spec = specOf(words)
  if (typeof spec === 'string') return spec
  return unknown(flags, [...GLOBAL, ...(spec?.flags ?? []).map(long)])
}

const unknown = (flags: readonly string[], known: readonly string[]): string | undefined => {
  const wrong = flags.find(flag => !known.includes(flag))
  return wrong === undefined ? undefined : `there is no flag ${wrong}`
}

const nameOf = ({ usage }: Spec): string => usage.split(' ')[0]!

/** Finds a command's spec. Returns undefined if `words` has only flags, or an error message for an unknown command. */
function specOf(words: readonly string[]): Spec | string | undefined {
  const named = words.findIndex(
    (word, at) =>
      !word.startsWith('-') && !/^--(api|api-token-file|api-fingerprint|format|timeout|key)$/.test(words[at - 1] ?? ''),
  )
  if (named < 0) return undefined
  const [first, second] = words.slice(named)
  // The docs write COMMAND as a placeholder for any command.
  if (first === 'COMMAND') return undefined
  const group = TREE.groups.find(({ name }) => name === first)
  const spec = (group?.commands ?? TREE.commands).find(each => nameOf(each) === (group === undefined ? first : second))
  return spec ?? `there is no command ${group === undefined ? first : `${first} ${second ?? ''}`}`
}
