// Converts a Compose service's `command`, `entrypoint` and `healthcheck` keys.
import { formatDuration, parseDuration } from '../../../protocol/input/duration.ts'
import { WORD_BREAK } from './credentials.ts'
import type { Field } from './field.ts'
import type { Project } from './project.ts'
import type { Command, Service } from './service.ts'
import { splitWords } from './shell.ts'

/** The default health check interval. Compose's default of 30 s would delay a rollout by that long on each host. */
const DEFAULT_INTERVAL_MS = 5_000
const COMPOSE_TIMEOUT_MS = 30_000
const DEFAULT_DEADLINE_MS = 120_000
/** Extra time in the rollout deadline for starting the container and for `minHealthy`. */
const DEADLINE_MARGIN_MS = 60_000

function wordsOf(field: Field | undefined): string[] {
  if (field === undefined) return []
  if (!field.isText) return field.items().map(item => item.text())
  const { words, rest } = splitWords(field.text())
  if (/^["'\\]/.test(rest)) throw field.mistake('a quote is never closed')
  if (rest !== '')
    field.review(
      `Compose runs the command without a shell and ignores the "${rest[0]}" and everything after it, so the converted command omits that part too`,
    )
  return words
}

function commandOf(
  { credentials }: Project,
  owner: string,
  kind: Command['kind'],
  field: Field,
  text: string,
): Command {
  return { kind, field, text: credentials.markInside(text, owner.toUpperCase(), field.node.place) }
}

export function readCommand(project: Project, name: string, service: Field): Command | undefined {
  const [entrypoint, command] = [service.get('entrypoint'), service.get('command')]
  const field = entrypoint ?? command
  const words = [...wordsOf(entrypoint), ...wordsOf(command)]
  if (field === undefined || words.length === 0)
    return field?.drop("the command is empty, so the image's own command runs")
  entrypoint?.review('the entrypoint is now part of run.command, which needs /bin/sh in the image')
  return commandOf(project, name, entrypoint ? 'entrypoint' : 'arguments', field, words.join(WORD_BREAK))
}

function durationOf(field: Field | undefined): number | undefined {
  if (field === undefined) return undefined
  const ms = parseDuration(field.text())
  if (ms === undefined) throw field.mistake('expected a length of time, such as 10s or 1m30s')
  return ms === 0 ? undefined : ms
}

type Health = Pick<Service, 'check' | 'checkTiming' | 'deadline' | 'replacesImageCheck'>

export function readHealthcheck(project: Project, name: string, service: Field): Health {
  const none = { check: undefined, checkTiming: {}, deadline: undefined, replacesImageCheck: false }
  const health = service.get('healthcheck')
  const test = health?.get('test')
  const [form, ...words] = test?.isText ? ['CMD-SHELL', test.text()] : (test?.items().map(item => item.text()) ?? [])
  if (health?.get('disable')?.boolean() || form === 'NONE') return { ...none, replacesImageCheck: true }
  if (health === undefined || test === undefined || form === undefined) return none
  if (!['CMD', 'CMD-SHELL'].includes(form) || words.join('') === '')
    throw test.mistake('expected CMD or CMD-SHELL and then a command, or NONE')
  const interval = durationOf(health.get('interval')) ?? DEFAULT_INTERVAL_MS
  const timeout = durationOf(health.get('timeout')) ?? COMPOSE_TIMEOUT_MS
  const failures = Number(health.get('retries')?.text() ?? 0) || undefined
  // fleetd has no `start_period`, but tolerates failing checks until the rollout deadline, so extend that deadline.
  const needed = (durationOf(health.get('start_period')) ?? 0) + interval + DEADLINE_MARGIN_MS
  return {
    check:
      form === 'CMD'
        ? commandOf(project, name, 'arguments', test, words.join(WORD_BREAK))
        : commandOf(project, name, 'script', test, words.join(' ')),
    replacesImageCheck: true,
    checkTiming: {
      interval: formatDuration(interval),
      timeout: formatDuration(timeout),
      failures: failures && Math.min(failures, 100),
    },
    deadline: needed > DEFAULT_DEADLINE_MS ? formatDuration(needed) : undefined,
  }
}
