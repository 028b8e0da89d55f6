import { once } from 'node:events'
import type { LogLine } from '../../../protocol/api/index.ts'
import { FleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'
import { groupOfApp } from '../group.ts'

interface Options {
  readonly group?: string
  readonly node?: string
  readonly job?: string
  readonly follow?: boolean
  readonly since?: number
  readonly tail?: number | 'all'
  readonly timestamps?: boolean
}

export async function run(context: Context, app: string, options: Options): Promise<void> {
  const { client, terminal, signal, json } = context
  // --group skips the ledger lookup, so logs stay available while the group has no quorum.
  const group = options.group ?? (await groupOfApp(context, app, undefined))
  const query = {
    node: options.node,
    job: options.job,
    follow: options.follow === true ? ('true' as const) : undefined,
    since: options.since?.toString(),
    tail: options.tail === 'all' ? undefined : options.tail?.toString(),
  }
  const format = json ? printableJson : textFormat(context, options.timestamps === true)
  const updates = client.updates('GET /v1/logs/:group/:app', { params: { group, app }, query })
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
function textFormat({ paint }: Context, timestamps: boolean): (line: LogLine) => string {
  let width = 0
  return ({ name: host, job, at, text }) => {
    const name = job === undefined ? host : `${host} ${job}`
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
