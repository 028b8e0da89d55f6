import type { AppHost, AppView } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import { type TableColumn, tableFor } from '../output/table.ts'
import { releaseName } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { readApps, requireApp } from './group.ts'

type Instance = AppHost & Pick<AppView, 'app' | 'group'>

const COLUMNS: readonly TableColumn<Instance>[] = [
  { head: 'APP', cell: ({ app }) => app },
  { head: 'GROUP', cell: ({ group }) => group },
  { head: 'HOST', cell: ({ name }) => name },
  { head: 'RELEASE', cell: ({ app, version }) => releaseName(app, version ?? '') },
  { head: 'HEALTH', cell: ({ health }) => ({ text: health, tint: health === 'passing' ? 'green' : 'red' }) },
  { head: 'NOTE', cell: ({ problem, standing }) => problem ?? standing?.reason ?? '' },
]

export async function ps(
  context: Context,
  name: string | undefined,
  options: { readonly group?: string },
): Promise<undefined> {
  const { apps, unknown } = await readApps(context, { app: name, group: options.group })
  if (name !== undefined && apps.length === 0) await requireApp(context, name, options.group)
  const instances = apps.flatMap(({ app, group, hosts }) => hosts.map(host => ({ app, group, ...host })))
  printWarnings(
    context,
    unknown.map(group => `the ledger of group ${group} cannot be read; see "fleetctl doctor"`),
  )
  context.show({ instances, unknown }, () =>
    instances.length === 0 ? `no host runs ${name ?? 'an app'}` : tableFor(context, COLUMNS, instances),
  )
  return
}
