// Reads a service's `command`, `entrypoint` and `healthcheck`.
import { isDeepStrictEqual } from 'node:util'
import { hideCredentials, WORD_BREAK } from './credentials.ts'
import type { Field } from './field.ts'
import { carry, type Service } from './service.ts'
import { splitWords } from './shell.ts'
import { durationText, millisecondsOf } from './units.ts'
import { MARKER } from './values.ts'
import { partName } from './variables.ts'

/** Docker's default for both the interval and the timeout. */
const DEFAULT_CHECK_MS = 30_000
const DEFAULT_RETRIES = 3
const MAX_RETRIES = 100
const DEFAULT_DEADLINE_MS = 120_000
/** Extra time in the rollout deadline for starting the container and for `minHealthy`. */
const DEADLINE_MARGIN_MS = 60_000
/** Matches what a command line gives a meaning to. */
const SYNTAX = /(\\.|\$\(|[\s"'`()#;&|<>\\])/s

function wordsOf(field: Field): string[] {
  if (!field.isText) return field.items().map(item => (item.isEmpty ? '' : item.template()))
  const split = splitWords(withSplitVariables(field))
  if (split === undefined) throw field.mistake('a quote or a bracket is never closed; or write the command as a list')
  if (split.operator !== undefined)
    field.warn(`as under Compose, no shell runs this command, so it ends before "${split.operator}"`)
  return split.words
}

/**
 * Compose expands variables first and splits the line afterwards. So a variable whose spaces or quotes change the
 * arguments becomes several secrets, with those characters between them.
 */
function withSplitVariables(field: Field): string {
  const { values } = field
  const line = field.template()
  return line.replaceAll(MARKER, (marker, at: number) => {
    const hidden = values.of(marker)
    const { name, value } = hidden
    if (value === undefined && field.node.scope.variables.sources.stored.has(partName(name!, 1)))
      throw field.refusal(`${name} holds several arguments, so its value is needed; set it in .env or the shell`)
    if (value === undefined || !SYNTAX.test(value)) return marker
    const [before, after] = [values.reveal(line.slice(0, at)), values.reveal(line.slice(at + marker.length))]
    values.spend(8 * (before.length + value.length + after.length), field.node.place)
    const whole = splitWords(before + marker + after)?.words.map(word => values.reveal(word))
    if (whole !== undefined && isDeepStrictEqual(whole, splitWords(before + value + after)?.words)) return marker
    let count = 0
    const parts = value.split(SYNTAX).map((part, index) => {
      if (index % 2 === 1 || part === '') return part
      values.spend(256, field.node.place)
      return values.mark({ ...hidden, name: name && partName(name, ++count), value: part })
    })
    return parts.join('')
  })
}

/** Hides credentials with the whole command in view, since a flag and its value are two arguments. */
export function withoutCredentials(words: readonly string[], field: Field): string[] {
  const hide = (text: string): string =>
    text
      .split(WORD_BREAK)
      .map(part => field.values.hide(part, field.node.place))
      .join(WORD_BREAK)
  if (words.length === 0 || words.some(word => word.includes(WORD_BREAK)))
    return words.map(word => hideCredentials('', word, hide))
  return hideCredentials('', words.join(WORD_BREAK), hide).split(WORD_BREAK)
}

export function readCommand(service: Service): void {
  for (const key of ['entrypoint', 'command'])
    carry(service, service.field.get(key), `run.${key}`, field => withoutCredentials(wordsOf(field), field))
}

export function readHealthcheck({ draft }: Service, health: Field): void {
  const test = health.get('test')
  const [form, ...words] = test?.isText
    ? ['CMD-SHELL', test.template()]
    : (test?.items().map(item => item.template()) ?? [])
  const [interval, timeout, startPeriod] = ['interval', 'timeout', 'start_period'].map(key => {
    const field = health.get(key)
    return field && millisecondsOf(field)
  })
  const retries = health.get('retries')?.number()
  // fleetd already runs a check more often until it first passes.
  health.ignore('start_interval')
  if (health.get('disable')?.boolean() || form === 'NONE') return draft.set('run.healthcheck', false, health)
  const failures = Math.min(retries || DEFAULT_RETRIES, MAX_RETRIES)
  const [every, limit] = [interval || DEFAULT_CHECK_MS, timeout || DEFAULT_CHECK_MS]
  // Compose waits for a service until its check has failed `retries` times after the start period.
  const needed = (startPeriod ?? 0) + (retries || DEFAULT_RETRIES) * every + limit + DEADLINE_MARGIN_MS
  const isTimed = [interval, timeout, startPeriod, retries].some(Boolean)
  if (needed > DEFAULT_DEADLINE_MS && (form !== undefined || isTimed))
    draft.set('rollout.deadline', durationText(needed), health)
  if (test === undefined || form === undefined)
    return isTimed ? health.warn("without a test, the image's HEALTHCHECK runs with its own timing") : undefined
  const kind = health.values.reveal(form)
  if (!['CMD', 'CMD-SHELL'].includes(kind) || words.join('') === '')
    throw test.mistake('expected CMD or CMD-SHELL and then a command, or NONE')
  const hidden = withoutCredentials(words, test)
  // Docker passes further items of CMD-SHELL to the shell as $0, $1 and so on.
  const exec = kind === 'CMD' ? hidden : hidden.length === 1 ? hidden[0] : ['/bin/sh', '-c', ...hidden]
  const timing = { interval: durationText(every), timeout: durationText(limit), failures }
  draft.set('run.healthcheck', false, health)
  draft.add('run.checks', { exec, ...timing, ...(startPeriod && { startPeriod: durationText(startPeriod) }) }, test)
}
