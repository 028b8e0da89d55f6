import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Computer } from '../support/hosts.ts'
import { eventually } from '../support/wait.ts'

/*
 * Runs the commands of a Markdown document.
 *
 * - Commands are in `sh` code blocks. A first line `# on beta` or `# on every host` selects the hosts.
 * - A block without such a line runs on the same hosts as the previous block.
 * - A block whose first line is a comment with a file name is written to that file on every host.
 * - The lines below a `$ ` command are its expected output.
 * - In expected output, times, sizes, ids and spacing may differ, and `...` matches anything.
 * - `cd`, `export` and `unset` affect the host's later commands, but not daemons, which have their own terminals.
 * - A block below `<!-- test: skip, since WHY -->` is not run.
 */

export interface Step {
  readonly line: string
  /** The hosts to run the command on. Undefined means the same hosts as the previous step. */
  readonly on: readonly string[] | 'every' | undefined
  /** The expected output, if the document shows any. */
  readonly prints: readonly string[]
  /** The expected exit code: 0, unless the command ends in a comment such as `# exit 5`. */
  readonly code: number
}
export interface FileStep {
  readonly file: string
  readonly content: string
}
/** A fault to inject, written as `<!-- beta: cable down -->`, `cable up` or `power off` (kills the daemon). */
export interface Fault {
  readonly computer: string
  readonly what: string
}

/** Parses a document into commands, files to write and faults to inject, in document order. */
export function stepsOf(markdown: string): (Step | FileStep | Fault)[] {
  const parts = markdown
    .replaceAll(/^<!-- test: skip, since .+ -->\n```[\s\S]*?^```$/gm, '')
    .matchAll(/^```(\w+)\n([\s\S]*?)^```$|^<!-- (\w+): (cable down|cable up|power off) -->$/gm)
  return [...parts].flatMap(([, language, body, computer, what]): (Step | FileStep | Fault)[] => {
    if (computer !== undefined) return [{ computer, what: what! }]
    const lines = body!.trimEnd().split('\n')
    if (language === 'sh') return commands(lines)
    const named = /^(?:#|\/\/) (~\/)?([\w./-]+[./]\w+)$/.exec(lines[0] ?? '')
    return named === null ? [] : [{ file: named[2]!, content: lines.slice(1).join('\n') + '\n' }]
  })
}

function commands(lines: readonly string[]): Step[] {
  let on: Step['on']
  const steps: Step[] = []
  let open = ''
  let prompted = false
  for (const line of lines) {
    const where = /^# on ([\w ,]+)$/.exec(line)?.[1]
    if (where !== undefined) {
      on = where === 'every host' ? 'every' : where.split(/, | and /)
      continue
    }
    if (open === '' && (line.trim() === '' || line.startsWith('#'))) continue
    if (prompted && open === '' && !line.startsWith('$ ')) {
      const last = steps.pop()!
      steps.push({ ...last, prints: [...last.prints, line] })
      continue
    }
    if (line.startsWith('$ ')) prompted = true
    open += open === '' ? line.replace(/^\$ /, '') : `\n${line}`
    if (line.endsWith('\\')) continue
    steps.push({ line: open, on, prints: [], code: Number(/ # exit (\d+)/.exec(open)?.[1] ?? 0) })
    on = undefined
    open = ''
  }
  // The first line of a code block selects the hosts for all commands in the block.
  return steps.map((step, at) => ({ ...step, on: step.on ?? (at > 0 ? steps[0]!.on : undefined) }))
}

/** Runs every step and returns the number of commands run. Throws if a result differs from the document. */
export async function follow(
  markdown: string,
  computers: ReadonlyMap<string, Computer>,
  { patience = 60 }: { /** Seconds to wait for expected output. */ readonly patience?: number } = {},
): Promise<number> {
  let here: readonly Computer[] = [[...computers.values()][0]!]
  let token = ''
  let typed = 0
  const preludes = new Map<Computer, string>()
  for (const step of stepsOf(markdown)) {
    if ('computer' in step) {
      const computer = known(computers, step.computer)
      if (step.what === 'power off') await computer.powerOff()
      else computer.cable(step.what === 'cable up' ? 'up' : 'down')
      continue
    }
    if ('file' in step) {
      for (const computer of computers.values()) writeFileOn(computer, step)
      continue
    }
    if (step.on === 'every') here = [...computers.values()]
    else if (step.on !== undefined) here = step.on.map(name => known(computers, name))
    // Replace token placeholders with the token that the latest invite command printed.
    const line = step.line.replaceAll(/\bfleet1\.\w+\.\.\./g, () => token).replaceAll(/\bTOKEN\b/g, () => token)
    for (const computer of here) {
      typed++
      if (/^fleetd (?!.*--(check-config|help|version))/.test(line)) await computer.daemon(line)
      else {
        const prelude = preludes.get(computer) ?? ''
        const output = await type(computer, { ...step, line: prelude + line }, patience)
        if (/^(cd|export|unset)\b/.test(line)) preludes.set(computer, `${prelude}${line}\n`)
        token = /fleet1\.[\w-]{20,}/.exec(output)?.[0] ?? token
      }
    }
  }
  return typed
}

export function writeFileOn({ home }: Computer, { file, content }: FileStep): void {
  mkdirSync(dirname(join(home, file)), { recursive: true })
  writeFileSync(join(home, file), content)
}

function known(computers: ReadonlyMap<string, Computer>, name: string): Computer {
  const found = computers.get(name)
  if (found === undefined)
    throw new Error(`the document speaks of the host ${name}; the test made ${[...computers.keys()].join(', ')}`)
  return found
}

/**
 * Runs a command. If the document shows its output, retries until the output matches, because changes take time to
 * spread through the fleet.
 */
async function type(computer: Computer, { line, prints, code }: Step, seconds: number): Promise<string> {
  let saw = { code: -1, output: '' }
  const once = async (): Promise<boolean> => {
    saw = await computer.type(line)
    const printed = saw.output.split('\n').map(likeness)
    return saw.code === code && prints.every(wanted => printed.some(isLike(wanted)))
  }
  if (await once()) return saw.output
  const first = saw
  if (prints.length > 0 && (await eventually('', once, { seconds, everyMs: 300 }).catch(() => false))) return saw.output
  // A command that changes something has nothing left to do when it is repeated.
  const repeated = saw.output === first.output ? '' : `\nand when repeated, ${saw.code}:\n${saw.output}`
  throw new Error(
    `on ${computer.name}: ${line}\nexited with ${first.code} and printed:\n${first.output}${repeated}\nand not:\n${prints.join('\n') || `(exit ${code})`}`,
  )
}

/** Returns a predicate that matches an output line against the documented line, in which ` ...` is a wildcard. */
function isLike(shown: string): (printed: string) => boolean {
  const parts = shown.split(/ ?\.\.\.(?= |$)/).map(likeness)
  const pattern = new RegExp(`^${parts.map(part => part.replaceAll(/[^\w ]/g, '\\$&')).join('.*')}$`, 's')
  return printed => pattern.test(printed)
}

/**
 * Matches versions and host counts. Unlike other numbers in the output, these must match the guide exactly, because
 * they are what the guide demonstrates.
 */
const EXACT = /\bv\d+\b|\b\d+ of \d+\b|\b\d+\/\d+\b|\b\d+ (?:hosts?|failed|pending)\b/
const NUMBER = new RegExp(`(${EXACT.source})|\\d+(?:[.:]\\d+)*`, 'g')

/** Normalises an output line by masking what varies between runs: ids, numbers not in EXACT, units and spacing. */
const likeness = (line: string): string =>
  line
    .replaceAll(/\b[0-9a-f]{6,}\b/g, '#')
    .replaceAll(NUMBER, (_, exact) => exact ?? '0')
    .replaceAll(/\b(0 ?(ms|s|m|h|B|[KM]iB)(?![a-z]))+/g, '0')
    .replaceAll(/\s+/g, ' ')
    .trim()
