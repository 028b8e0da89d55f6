import type { AppHost, AppView } from '../../../protocol/api/index.ts'
import type { Context } from '../../context.ts'
import { type TableCell, type TableColumn, tableFor } from '../../output/table.ts'
import { plural, releaseName } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { requireApp } from '../group.ts'
import { type NameFlags, readNamed } from '../stack/find.ts'

type Row = Pick<AppHost, 'name' | 'version' | 'health' | 'completed' | 'problem' | 'standing'> &
  Pick<AppView, 'app' | 'group'> & { readonly isStopped?: boolean }

function healthCell({ health, completed, isStopped }: Row): TableCell {
  if (isStopped) return { text: 'stopped' }
  return health === 'passing'
    ? { text: completed ? 'completed' : health, tint: 'green' }
    : { text: health, tint: 'red' }
}

const COLUMNS: readonly TableColumn<Row>[] = [
  { head: 'APP', cell: ({ app }) => app },
  { head: 'GROUP', cell: ({ group }) => group },
  { head: 'HOST', cell: ({ name }) => name },
  { head: 'RELEASE', cell: ({ app, version }) => releaseName(app, version ?? '') },
  { head: 'HEALTH', cell: healthCell },
  { head: 'NOTE', cell: ({ problem, standing }) => problem ?? standing?.reason ?? '' },
]

/** Lists an app's hosts, and adds a row for replicas assigned to hosts that the daemon omits, such as written-off ones. */
function rowsOf({ app, group, hosts, target, stopped, assigned = 0 }: AppView): Row[] {
  const rows = hosts.map(host => {
    const isStopped = stopped !== undefined && host.digest === target?.digest
    return { app, group, ...host, ...(isStopped && { isStopped, version: stopped.version }) }
  })
  if (assigned <= hosts.length || stopped !== undefined) return rows
  const problem = `no host runs ${plural(assigned - hosts.length, 'replica')}; see "fleetctl status ${app}"`
  return [...rows, { app, group, name: '', version: null, health: 'unknown', problem }]
}

export async function ps(context: Context, name: string | undefined, options: NameFlags): Promise<void> {
  const { apps, unknown } = await readNamed(context, name, options)
  if (name !== undefined && apps.length === 0) await requireApp(context, name, options.group)
  const instances = apps.flatMap(({ app, group, hosts }) => hosts.map(host => ({ app, group, ...host })))
  const rows = apps.flatMap(rowsOf)
  printWarnings(
    context,
    unknown.map(group => `the ledger of group ${group} cannot be read; see "fleetctl doctor"`),
  )
  context.show({ instances, unknown }, () =>
    rows.length === 0 ? `no host runs ${name ?? 'an app'}` : tableFor(context, COLUMNS, rows),
  )
}
