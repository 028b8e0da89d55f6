import type { AppUsage, DiskUsage, HostUsage, UsageView } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { requireApp } from '../apps/group.ts'
import { requireCurrentDaemon } from '../apps/legacy/old-daemon.ts'
import { type NameFlags, readNamed } from '../apps/stack/find.ts'
import type { Context } from '../context.ts'
import { type TableCell, type TableColumn, tableFor } from '../output/table.ts'
import { plural, size, span } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

/** From this share of a limit or a disk on, a figure is highlighted. */
const NEARLY_FULL = 0.9
const MAX_NAMES = 8

type Where = Pick<HostUsage, 'name' | 'group'>

const percent = (share: number): string => `${(100 * share).toFixed(share < 0.0995 ? 1 : 0)}%`

function withLimit(used: number, limit: number | null, format: (value: number) => string): string | TableCell {
  if (limit === null) return format(used)
  return { text: `${format(used)} / ${format(limit)}`, ...(used >= NEARLY_FULL * limit && { tint: 'yellow' }) }
}

const APP_COLUMNS: readonly TableColumn<AppUsage & Where>[] = [
  { head: 'APP', cell: ({ app }) => app },
  { head: 'GROUP', cell: ({ group }) => group, spare: true },
  { head: 'HOST', cell: ({ name }) => name },
  {
    head: 'CPU',
    align: 'right',
    cell: ({ instances, cpuCores, cpuLimitCores }) => (instances ? withLimit(cpuCores, cpuLimitCores, percent) : ''),
  },
  { head: 'CPU TIME', align: 'right', wide: true, cell: ({ cpuSeconds }) => span(Math.round(1000 * cpuSeconds)) },
  {
    head: 'MEMORY',
    align: 'right',
    cell: ({ instances, memoryBytes, memoryLimitBytes }) =>
      instances ? withLimit(memoryBytes, memoryLimitBytes, size) : '',
  },
  {
    head: 'RESTARTS',
    align: 'right',
    cell: ({ restarts }) => ({ text: `${restarts}`, ...(restarts > 0 && { tint: 'yellow' }) }),
  },
  {
    head: 'DATA',
    align: 'right',
    cell: ({ data }) => (data ? `${data.isPartial ? '> ' : ''}${size(data.bytes)}` : ''),
  },
]

const DISK_COLUMNS: readonly TableColumn<DiskUsage & Where>[] = [
  { head: 'HOST', cell: ({ name }) => name },
  { head: 'GROUP', cell: ({ group }) => group, spare: true },
  { head: 'DISK', cell: ({ path }) => path },
  { head: 'SIZE', align: 'right', cell: ({ totalBytes }) => size(totalBytes) },
  { head: 'FREE', align: 'right', cell: ({ freeBytes }) => size(freeBytes) },
  {
    head: 'USED',
    align: 'right',
    cell({ totalBytes, freeBytes }) {
      const share = totalBytes === 0 ? 0 : 1 - freeBytes / totalBytes
      return { text: percent(share), ...(share >= NEARLY_FULL && { tint: 'red' }) }
    },
  },
]

const WHY: Readonly<Record<UsageView['missing'][number]['why'], string>> = {
  down: 'not alive; see "fleetctl members"',
  silent: 'no answer; see "fleetctl doctor"',
  'too-old': 'fleetd is too old to measure apps; run "fleetctl upgrade"',
}

function warningsOf({ missing, omitted }: UsageView): string[] {
  const reasons = [...Map.groupBy(missing, ({ why }) => why)].map(([why, hosts]) => {
    const more = hosts.length > MAX_NAMES ? ` and ${hosts.length - MAX_NAMES} more` : ''
    const names = hosts.slice(0, MAX_NAMES).map(({ name }) => name)
    return `no figures from ${names.join(', ')}${more}: ${WHY[why]}`
  })
  return omitted === 0 ? reasons : [...reasons, `left out ${plural(omitted, 'more host')}; name an app or a --group`]
}

async function readUsage(context: Context, name: string | undefined, flags: NameFlags): Promise<UsageView> {
  const { group } = flags
  const named = name === undefined ? undefined : await readNamed(context, name, flags)
  if (named?.apps.length === 0) await requireApp(context, name!, group)
  const query = { group, ...(named?.isStack ? { stack: name } : { app: name }) }
  return context.client.call('GET /v1/usage', { query }).catch(async (error: unknown) => {
    // To a deployer key, an older daemon refuses a route that it does not know as unauthorized.
    if (['not-found', 'unauthorized'].includes(toFleetError(error).code))
      await requireCurrentDaemon(context, 'top', 'reportsUsage')
    throw error
  })
}

export async function top(context: Context, name: string | undefined, flags: NameFlags): Promise<void> {
  const usage = await readUsage(context, name, flags)
  const apps = usage.hosts
    .flatMap(({ name, group, apps }) => apps.map(app => ({ ...app, name, group })))
    .sort((a, b) => a.group.localeCompare(b.group) || a.app.localeCompare(b.app))
  const disks = usage.hosts.flatMap(({ name, group, disks }) => disks.map(disk => ({ ...disk, name, group })))
  printWarnings(context, warningsOf(usage))
  context.show(usage, () => {
    const none = `no host ${usage.missing.length > 0 ? 'that answered ' : ''}runs ${name ?? 'an app'}`
    const first = apps.length === 0 ? none : tableFor(context, APP_COLUMNS, apps)
    return disks.length === 0 ? first : `${first}\n\n${tableFor(context, DISK_COLUMNS, disks)}`
  })
}
