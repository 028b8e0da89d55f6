import { once } from 'node:events'
import type { LogUpdate } from '../../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'
import { groupOfApp } from '../group.ts'
import { findStack, type NameFlags, type Stack, serviceOf } from '../stack/find.ts'
import { byArrival, byTime, type StackLogLine, type StackLogUpdate } from './merge-logs.ts'

interface Options extends NameFlags {
  readonly node?: string
  readonly job?: string
  readonly follow?: boolean
  readonly since?: number
  readonly tail?: number | 'all'
  readonly timestamps?: boolean
}

const isMissing = (error: unknown): boolean => ['not-found', 'unauthorized'].includes(toFleetError(error).code)

export async function run(context: Context, name: string, options: Options): Promise<void> {
  // --group skips the ledger lookup, so an app's logs stay available while the group has no quorum.
  const looksFirst = options.group === undefined || options.stack === true
  let stack = looksFirst ? await findStack(context, name, options) : undefined
  if (stack === undefined)
    try {
      const group = options.group ?? (await groupOfApp(context, name, undefined))
      return await print(context, linesOf(context, { group, app: name }, options), options)
    } catch (error) {
      stack =
        looksFirst || !isMissing(error) ? undefined : await findStack(context, name, options).catch(() => undefined)
      if (stack === undefined) throw error
    }
  let missing = 0
  const streams = stack.apps.map(async function* ({ app, group }): AsyncGenerator<StackLogUpdate> {
    try {
      for await (const update of linesOf(context, { group, app }, options))
        yield update.type === 'lines' ? { ...update, lines: update.lines.map(line => ({ app, ...line })) } : update
    } catch (error) {
      // Not every app has started, or has the job or the host that was asked for.
      if (toFleetError(error).code !== 'not-found' || ++missing === streams.length) throw error
    }
  })
  return print(context, (options.follow === true ? byArrival : byTime)(streams), options, stack)
}

function linesOf(
  { client }: Context,
  params: { group: string; app: string },
  options: Options,
): AsyncIterable<LogUpdate> {
  const query = {
    node: options.node,
    job: options.job,
    follow: options.follow === true ? ('true' as const) : undefined,
    since: options.since?.toString(),
    tail: options.tail === 'all' ? undefined : options.tail?.toString(),
  }
  return client.updates('GET /v1/logs/:group/:app', { params, query })
}

async function print(
  context: Context,
  updates: AsyncIterable<StackLogUpdate>,
  options: Options,
  stack?: Stack,
): Promise<void> {
  const { client, terminal, signal, json } = context
  const format = json ? printableJson : textFormat(context, options.timestamps === true, stack)
  for await (const update of updates) {
    if (update.type === 'notice') {
      const { node, message, lostLines } = update
      const text = json
        ? printableJson({ warning: { node, message, lostLines } })
        : `fleetctl: logs: ${printable(message)}`
      terminal.stderr.write(`${text}\n`)
    }
    // Apply backpressure, so that the daemon stops fetching logs while a pager is not reading.
    else if (!terminal.stdout.write(update.lines.map(line => `${format(line)}\n`).join('')))
      await once(terminal.stdout, 'drain', { signal })
  }
  if (options.follow === true)
    throw new FleetError('unavailable', `the daemon at ${client.address} has stopped; run the command again`)
}

/** Returns a log line formatter that pads each host name to the longest name seen so far. */
function textFormat({ paint }: Context, timestamps: boolean, stack: Stack | undefined): (line: StackLogLine) => string {
  const labels = stack?.apps.flatMap(({ app, hosts }) =>
    hosts.map(({ name }) => `${serviceOf(stack.name, app)} ${name}`),
  )
  let width = Math.max(0, ...(labels ?? []).map(label => label.length))
  return ({ name: host, app, job, at, text }) => {
    const name = [stack && serviceOf(stack.name, app!), host, job].filter(Boolean).join(' ')
    width = Math.max(width, name.length)
    const time = timestamps ? `${paint('dim', new Date(at).toISOString())} ` : ''
    return `${paint('cyan', `${printable(name).padEnd(width)} |`)} ${time}${printable(text)}`
  }
}

/** Matches terminal escape sequences for colors, the cursor, and short titles and links (ECMA-48, 5.4 and 5.6). */
// biome-ignore lint/suspicious/noControlCharactersInRegex: this pattern matches control characters
const SEQUENCE = /\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]|\x1b\][^\x07\x1b]{0,2048}(?:\x07|\x1b\\)/g
/** Matches control characters except tab, plus Unicode line separators and bidirectional controls. */
const CONTROL = /[^\P{Cc}\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu

function escaped(character: string): string {
  const code = character.charCodeAt(0)
  if (character === '\r') return '\\r'
  return code < 0x80 ? `\\x${code.toString(16).padStart(2, '0')}` : unicodeEscape(character)
}

const unicodeEscape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`

/** Makes a log line safe for a terminal by removing escape sequences and escaping other control characters. */
export const printable = (line: string): string => line.replaceAll(SEQUENCE, '').replaceAll(CONTROL, escaped)

/** Like JSON.stringify, but also escapes C1 controls and bidirectional marks, which terminals interpret. */
export const printableJson = (value: unknown): string => JSON.stringify(value).replaceAll(CONTROL, unicodeEscape)
