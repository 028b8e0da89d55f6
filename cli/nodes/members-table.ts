import type { MemberView } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import type { Tint } from '../output/paint.ts'
import { type TableCell, type TableColumn, tableFor } from '../output/table.ts'
import { hostPort, layer } from '../output/text.ts'

type Layer = MemberView['layers'][number]

const STATUS_TINTS: Readonly<Record<MemberView['status'], Tint>> = {
  alive: 'green',
  suspect: 'yellow',
  failed: 'red',
  left: 'dim',
  away: 'dim',
  overdue: 'red',
}
const HEALTH_TINTS: Readonly<Record<MemberView['health'], Tint>> = { passing: 'green', failing: 'red', unknown: 'dim' }

/** Formats a member's status, adding "drained" if it applies, because draining does not change the status itself. */
const status = ({ status, drained }: MemberView): TableCell =>
  drained === null ? { text: status, tint: STATUS_TINTS[status] } : { text: `${status}, drained`, tint: 'yellow' }

/** Whether the member is unreachable, in which case its last health report is stale. */
const isDown = ({ status }: MemberView): boolean => status !== 'alive' && status !== 'suspect'

function healthCell(member: MemberView): TableCell {
  const health = isDown(member) || isOnlyStarting(member) ? 'unknown' : member.health
  return { text: health, tint: HEALTH_TINTS[health] }
}

/**
 * Whether a layer fails its checks. Older daemons only report the health of the whole host, so that is used instead if
 * the host has only one layer.
 */
const reportsFailing = ({ layers, health }: MemberView, each: Layer): boolean =>
  each.digest !== null && (each.health ?? (layers.length === 1 ? health : undefined)) === 'failing'

/** A daemon reports every program that is not running as failing, including one that it is still starting. */
const isFailing = (member: MemberView, each: Layer): boolean =>
  each.state !== 'starting' && reportsFailing(member, each)

/** Whether a host is reported as failing only because apps on it are starting. */
export const isOnlyStarting = (member: MemberView): boolean =>
  member.layers.some(each => reportsFailing(member, each)) && !member.layers.some(each => isFailing(member, each))

/** Formats a layer's version and state, showing `failing` if its program is down or fails its checks. */
function layerText(member: MemberView, each: Layer): string {
  if (!isFailing(member, each)) return layer(each)
  return each.state === 'running' ? layer({ ...each, state: 'failing' }) : `${layer(each)} (failing)`
}

const SUMMARIES = ['running', 'updating', 'failing', 'failed', 'empty'] as const

/** The states that count as running, because the current release keeps serving while the next is prepared. */
const PREPARING: readonly Layer['state'][] = ['fetching', 'staged', 'waiting']

function summaryOf(member: MemberView, each: Layer): (typeof SUMMARIES)[number] {
  if (isFailing(member, each)) return 'failing'
  if (each.digest !== null && PREPARING.includes(each.state)) return 'running'
  if (each.state === 'empty') return each.wholeHost === true ? 'running' : 'empty'
  return each.state === 'running' || each.state === 'failed' ? each.state : 'updating'
}

/** Counts a member's apps by state, for output such as `4 running, 1 failing`. */
function appCounts(member: MemberView): string[] {
  if (isDown(member)) return []
  return SUMMARIES.flatMap(summary => {
    const count = member.layers.filter(each => summaryOf(member, each) === summary).length
    return count === 0 ? [] : [`${count} ${summary}`]
  })
}

function layersCell(member: MemberView, parts: readonly string[]): TableCell {
  const text = parts.join(', ')
  return member.layers.some(each => isFailing(member, each)) ? { text, tint: 'red' } : { text }
}

/** The measured round-trip time, or else the estimate. Undefined if neither is known. */
export const distance = (member: MemberView): number | undefined => member.rttMs ?? member.estimatedRttMs ?? undefined

/** Formats a member's round-trip time. A leading `~` marks an estimate. */
function rttCell(member: MemberView): string {
  const known = distance(member)
  return known === undefined ? '' : `${member.rttMs === null ? '~' : ''}${known.toFixed(1)} ms`
}

const COLUMNS: readonly TableColumn<MemberView>[] = [
  { head: 'NAME', cell: member => member.name },
  { head: 'STATUS', cell: status },
  { head: 'ADDR', cell: member => (member.addrs[0] === undefined ? '' : hostPort(member.addrs[0])), spare: true },
  { head: 'CLASS', cell: member => member.class, wide: true },
  { head: 'ZONE', cell: member => member.zone, spare: true },
  { head: 'GROUP', cell: member => member.group, spare: true },
  { head: 'HEALTH', cell: healthCell },
]
const TAINT: TableColumn<MemberView> = {
  head: 'TAINT',
  cell: ({ taint }) => ({ text: taint.join(' '), tint: 'yellow' }),
}
const APPS: TableColumn<MemberView> = {
  head: 'APPS',
  cell: member => layersCell(member, appCounts(member)),
  minWidth: 11,
}
const LAYERS: TableColumn<MemberView> = {
  head: 'LAYERS',
  cell: member =>
    layersCell(
      member,
      member.layers.map(each => layerText(member, each)),
    ),
}
const RTT: TableColumn<MemberView> = { head: 'RTT', cell: rttCell }

/** Formats the member list. Shows TAINT only if a member is tainted, and RTT only with --wide or `--sort rtt`. */
export function membersTable(context: Context, members: readonly MemberView[], sort?: 'name' | 'rtt'): string {
  const taint = members.some(member => member.taint.length > 0) ? [TAINT] : []
  const last = context.options.wide === true ? [LAYERS, RTT] : sort === 'rtt' ? [APPS, RTT] : [APPS]
  return tableFor(context, [...COLUMNS, ...taint, ...last], members)
}
