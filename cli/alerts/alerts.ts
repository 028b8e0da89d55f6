import type { Alert } from '../../protocol/index.ts'
import { requireCurrentDaemon } from '../apps/legacy/old-daemon.ts'
import { findGroup } from '../apps/secrets/index.ts'
import type { Context } from '../context.ts'
import { plain, span } from '../output/text.ts'

export async function listAlerts(context: Context, { group }: { group?: string }): Promise<void> {
  await requireCurrentDaemon(context, 'alerts', 'sendsAlerts')
  if (group !== undefined) await findGroup(context, { group })
  const answer = await context.client.call('GET /v1/alerts', { query: group === undefined ? {} : { group } })
  context.show(answer, () => answer.alerts.map(each => describe(context, each)).join('\n\n') || 'no alert is open')
}

function describe({ paint }: Context, { severity, summary, since, cause, remedy, output }: Alert): string {
  const age = span(Math.max(1000, Date.now() - since))
  const details = [cause, ...(output?.split('\n').map(line => `| ${line}`) ?? []), remedy]
  return [
    `${paint(severity === 'problem' ? 'red' : 'yellow', severity)}  ${plain(summary)}, for ${age}`,
    ...details.map(line => `         ${plain(line)}`),
  ].join('\n')
}
