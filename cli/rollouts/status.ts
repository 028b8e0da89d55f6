// Read-only commands for rollouts and ledgers.

import type { RolloutHistory, RolloutStatusView } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import { findNode, groupOr, hintAtGroups } from '../nodes/find.ts'
import { fields, type TableColumn, tableFor } from '../output/table.ts'
import { plain, short, stamp } from '../output/text.ts'
import { findRollout, noRolloutYet, readHistory } from './find.ts'
import { draw, follow, oneLine, phaseTint } from './follow.ts'
import { lostQuorums, showAfterQuorumLoss, unlessQuorumLost } from './quorum.ts'
import { reasonsOf } from './reasons.ts'

interface RolloutStatusOptions {
  readonly group?: string
  readonly app?: string
  readonly watch?: true
}

export async function rolloutStatus(context: Context, options: RolloutStatusOptions): Promise<number> {
  const group = await groupOr(context, options.group)
  const ref = { group, app: options.app }
  // Read the status even with --watch, so that a lost quorum is reported as an error instead of an empty view.
  const status = await unlessQuorumLost(context, group, findRollout(context, ref))
  if (options.watch === true) {
    if (status.phase === 'idle') await hintAtGroups(context, group)
    return follow(context, { ...ref, generation: undefined, untilPaused: false })
  }
  context.show(status, () => {
    if (status.phase === 'idle') return noRolloutYet(ref)
    return context.live ? draw(status, context).join('\n') : oneLine(status)
  })
  if (status.phase === 'idle') await hintAtGroups(context, group)
  if (options.app === undefined && status.otherActive !== undefined)
    context.hint(`Other apps have rollouts in progress: ${status.otherActive.join(', ')}; choose one with --app.`)
  return 0
}

const ROLLOUT_LIST_COLUMNS: readonly TableColumn<RolloutStatusView>[] = [
  { head: 'GROUP', cell: status => status.group },
  { head: 'GENERATION', cell: status => String(status.generation), align: 'right' },
  { head: 'PHASE', cell: status => ({ text: status.phase, tint: phaseTint(status.phase) }) },
  { head: 'IMAGE', cell: status => status.image?.version ?? '' },
  { head: 'OK', cell: status => `${status.ok}/${status.total}`, align: 'right' },
  { head: 'FAILED', cell: status => String(status.failed), align: 'right' },
  { head: 'DOWN', cell: status => status.permits.map(permit => permit.name).join(' ') },
  { head: 'REASON', cell: reasonsOf },
]

export async function rolloutList(context: Context): Promise<void> {
  const answer = await context.client.call('GET /v1/rollouts')
  const all = answer.rollouts.flatMap(newest => [
    newest,
    ...(answer.concurrent ?? []).filter(({ group }) => group === newest.group).toReversed(),
  ])
  context.show(answer, () =>
    answer.rollouts.length === 0
      ? 'no rollouts yet; start one with: fleetctl rollout start --layer LAYER --image IMAGE'
      : tableFor(context, ROLLOUT_LIST_COLUMNS, all),
  )
}

const ROLLOUT_HISTORY_COLUMNS: readonly TableColumn<RolloutHistory['generations'][number]>[] = [
  { head: 'GENERATION', cell: past => String(past.generation), align: 'right' },
  { head: 'PHASE', cell: past => ({ text: past.phase, tint: phaseTint(past.phase) }) },
  { head: 'LAYER', cell: past => past.layer },
  { head: 'IMAGE', cell: past => past.image.version },
  { head: 'OK', cell: past => String(past.ok), align: 'right' },
  { head: 'FAILED', cell: past => String(past.failed), align: 'right' },
  { head: 'BEGAN', cell: past => stamp(past.since) },
  { head: 'LAST MOVED', cell: past => stamp(past.at), wide: true },
  { head: 'REASON', cell: past => past.reason },
]

export async function rolloutHistory(context: Context, options: Omit<RolloutStatusOptions, 'watch'>): Promise<void> {
  const ref = { group: await groupOr(context, options.group), app: options.app }
  const history = await readHistory(context, ref)
  context.show(history, () =>
    history.generations.length === 0
      ? noRolloutYet(ref)
      : tableFor(context, ROLLOUT_HISTORY_COLUMNS, history.generations),
  )
}

export async function rolloutExplain(
  context: Context,
  node: string,
  options: { readonly group?: string },
): Promise<void> {
  const member = await findNode(context, node)
  const lost = lostQuorums(context, member.group)
  const explanation = await context.client.call('GET /v1/rollouts/:group/explain/:node', {
    params: { group: options.group ?? member.group, node: member.id },
  })
  await showAfterQuorumLoss(context, await lost, explanation, () => plain(`${member.name}: ${explanation.reason}`))
}

export async function ledgerShow(context: Context, group: string | undefined): Promise<void> {
  const params = { group: await groupOr(context, group) }
  const ledger = await context.client.call('GET /v1/ledger/:group', { params })
  const { permits, voters } = ledger
  const writtenOff = context.json ? [] : await namesOf(context, ledger.fenced)
  const lastWrite = ledger.progressAt === 0 ? '' : `, the last at ${stamp(ledger.progressAt)}`
  if (ledger.version === 0) await hintAtGroups(context, ledger.group)
  context.show(ledger, () =>
    fields(context, [
      ['group', ledger.group],
      ['voters', `${voters.map(voter => voter.name).join(', ')} (epoch ${ledger.epoch})`],
      ['phase', `${ledger.phase}${ledger.reason === '' ? '' : `: ${ledger.reason}`}`],
      ['generation', `${ledger.generation}${ledger.plan === null ? '' : `, plan ${short(ledger.plan)}`}`],
      ['permits', permits.length === 0 ? 'none' : `${permits.length} held`],
      ...permits.map(
        permit =>
          [
            `  ${permit.token}`,
            `${permit.name}, ${permit.kind}${permit.app === undefined ? '' : ` of ${permit.app}`}, since ${stamp(permit.since)}`,
          ] as const,
      ),
      ['next token', String(ledger.nextToken)],
      ...Object.entries(ledger.targets).map(([layer, digest]) => [`target ${layer}`, short(digest)] as const),
      ['denied', listed(ledger.denied.map(short), ledger.unlisted?.denied)],
      ['written off', listed(writtenOff, ledger.unlisted?.fenced)],
      ['writes', `${ledger.version || 'none yet'}${lastWrite}`],
    ]),
  )
}

/**
 * Replaces each node id with the member's name. Keeps the id if the member is no longer listed or another member has
 * the same name.
 */
async function namesOf({ client }: Context, nodes: readonly string[]): Promise<string[]> {
  if (nodes.length === 0) return []
  const { members } = await client.call('GET /v1/members')
  return nodes.map(node => {
    const name = members.find(({ id }) => id === node)?.name
    return name === undefined || members.some(other => other.name === name && other.id !== node) ? node : name
  })
}

function listed(entries: readonly string[], older = 0): string {
  return `${entries.join(' ') || 'none'}${older === 0 ? '' : `, and ${older} older`}`
}
