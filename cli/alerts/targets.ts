import { FleetError, type NotifyAttempt, type NotifyTargetView, notifyName, type Result } from '../../protocol/index.ts'
import { requireCurrentDaemon } from '../apps/legacy/old-daemon.ts'
import type { Context } from '../context.ts'
import { type TableColumn, tableFor } from '../output/table.ts'
import { plain, stamp } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

const NONE = 'no target gets alerts; add one with "fleetctl notify add"'

const COLUMNS: readonly TableColumn<NotifyTargetView>[] = [
  { head: 'NAME', cell: ({ name }) => name },
  { head: 'FORM', cell: ({ format }) => format ?? '' },
  { head: 'TO', cell: ({ host }) => host ?? '' },
  { head: 'GROUPS', cell: ({ groups, format }) => groups.join(', ') || (format === null ? '' : 'all') },
  { head: 'SENDERS', cell: ({ senders }) => senders.join(', '), spare: true },
  { head: 'LAST SENT', cell: ({ sentAt }) => (sentAt === null ? '' : stamp(sentAt)), spare: true },
  { head: 'PROBLEM', cell: ({ problem }) => ({ text: problem ?? '', tint: 'red' }) },
]

export async function readTargets(context: Context): Promise<Result<'GET /v1/notifications'>> {
  await requireCurrentDaemon(context, 'notifications', 'sendsAlerts')
  return context.client.call('GET /v1/notifications')
}

/** The error omits the argument, which may be the URL. */
export function assertName(name: string): void {
  if (!notifyName.safeParse(name).success)
    throw new FleetError('bad-input', "a target's name has at most 32 lower-case letters, digits and dashes")
}

export function findTarget(targets: readonly NotifyTargetView[], name: string): NotifyTargetView {
  const found = targets.find(each => each.name === name)
  if (found !== undefined) return found
  const known = targets.length === 0 ? NONE : `the targets are: ${targets.map(each => each.name).join(', ')}`
  throw new FleetError('not-found', `there is no target of that name; ${known}`)
}

export async function list(context: Context): Promise<void> {
  const answer = await readTargets(context)
  if (context.json) return context.emit(answer)
  context.print(answer.targets.length === 0 ? NONE : tableFor(context, COLUMNS, answer.targets))
  printWarnings(
    context,
    answer.unknown.map(group => `the list may be incomplete: no host of group ${group} answers`),
  )
}

export async function test(context: Context, only: string | undefined): Promise<number> {
  const { targets } = await readTargets(context)
  if (targets.length === 0) throw new FleetError('not-found', NONE)
  const results: { name: string; isSent: boolean; attempts: readonly NotifyAttempt[] }[] = []
  for (const { name } of only === undefined ? targets : [findTarget(targets, only)]) {
    const say = (text: string): void => (context.json ? undefined : context.say(`${name}: ${plain(text)}`))
    const { attempts } = await context.client.stream(
      'POST /v1/notifications/:name/test',
      { params: { name } },
      ({ host, problem }) => say(problem === null ? `${host} sent a test message` : `${host} failed: ${problem}`),
    )
    if (attempts.length === 0) say('no reachable host can send to it')
    results.push({ name, isSent: attempts.at(-1)?.problem === null, attempts })
  }
  if (context.json) context.emit({ targets: results })
  return results.every(({ isSent }) => isSent) ? 0 : 1
}
