import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { sha256 } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { printWarnings } from '../../output/warnings.ts'
import { userCachePath } from '../../user-cache.ts'
import { listed } from '../deploy/preflight.ts'
import { readApps } from '../group.ts'

export const HOW_TO_GET_SNAPSHOTS =
  'to get them, add "data: { snapshots: { every: 1h } }" to deploy.yaml, or to the x-fleet of a Compose service'

/** After a deploy, names those of these apps that have data and no snapshots, unless that was said before. Never throws. */
export async function hintAtSnapshots(context: Context, group: string, names: readonly string[]): Promise<void> {
  if (context.json || names.length === 0) return
  const query = names.length === 1 ? { group, app: names[0]! } : { group }
  const { apps } = await readApps(context, query).catch(() => ({ apps: [] }))
  const unsaid: string[] = []
  for (const { app, data, hosts } of apps) {
    if (!names.includes(app) || !data?.hosts.length || data.hidden || hosts.some(({ snapshots }) => snapshots)) continue
    const marker = userCachePath(
      context.terminal.env,
      `hints/${sha256(Buffer.from(`snapshots ${app} ${hosts[0]?.node}`))}`,
    )
    if (marker !== undefined && existsSync(marker)) continue
    unsaid.push(app)
    if (marker !== undefined)
      await mkdir(dirname(marker), { recursive: true })
        .then(() => writeFile(marker, ''))
        .catch(() => undefined)
  }
  if (unsaid.length > 0)
    printWarnings(context, [
      `${listed(unsaid)} ${unsaid.length === 1 ? 'has' : 'have'} data and no snapshots, so a lost disk loses it; ${HOW_TO_GET_SNAPSHOTS}`,
    ])
}
