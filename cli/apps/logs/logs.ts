import { once } from 'node:events'
import type { LogLine } from '../../../protocol/api/index.ts'
import { FleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'
import { groupOfApp } from '../group.ts'
import { printable, printableJson } from './printable.ts'

interface Options {
  readonly group?: string
  readonly node?: string
  readonly follow?: boolean
  readonly since?: number
  readonly tail?: number | 'all'
  readonly timestamps?: boolean
}

export async function run(context: Context, app: string, options: Options): Promise<undefined> {
  const { client, terminal, signal, json } = context
  // With --group no ledger is read, so logs can be had while the group has no quorum.
  const group = options.group ?? (await groupOfApp(context, app, undefined))
  const query = {
    node: options.node,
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
    // While a pager does not read, the daemon does not fetch.
    else if (!terminal.stdout.write(update.lines.map(line => `${format(line)}\n`).join('')))
      await once(terminal.stdout, 'drain', { signal })
  }
  if (options.follow === true)
    throw new FleetError('unavailable', `the daemon at ${client.address} has stopped; run the command again`)
}

/** Host names are padded to the longest so far. */
function textFormat({ paint }: Context, timestamps: boolean): (line: LogLine) => string {
  let width = 0
  return ({ name, at, text }) => {
    width = Math.max(width, name.length)
    const time = timestamps ? `${paint('dim', new Date(at).toISOString())} ` : ''
    return `${paint('cyan', `${printable(name).padEnd(width)} |`)} ${time}${printable(text)}`
  }
}
