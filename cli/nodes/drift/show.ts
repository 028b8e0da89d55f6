// Read-only commands for drift, hotfixes and evidence.
import type { Divergence, DriftReportView, EvidenceList, Hotfixes, LayerDrift } from '../../../protocol/api/index.ts'
import { runningName } from '../../../protocol/rollouts/system.ts'
import type { Context } from '../../context.ts'
import { fields, type TableColumn, tableFor } from '../../output/table.ts'
import { plain, plural, releaseName, short, size, span, stamp } from '../../output/text.ts'
import { shortKeys } from '../../trust/audit/log.ts'

/** Runs `fleetctl drift`. Exits with 1 if a layer is tainted or could not be scanned. */
export async function drift(
  context: Context,
  node: string | undefined,
  { scan = false }: { readonly scan?: boolean },
): Promise<number> {
  const kept: DriftReportView = scan
    ? await context.client.call('POST /v1/drift', { body: node === undefined ? {} : { node } })
    : await context.client.call('GET /v1/drift', { query: { node } })
  context.show(kept, () =>
    kept.layers.length === 0
      ? `${kept.name} has no layers`
      : kept.layers
          .flatMap(layer => driftLines(kept.name, layer))
          .map(plain)
          .join('\n'),
  )
  return kept.layers.every(({ marks, compared }) => marks.length === 0 && (compared?.error ?? null) === null) ? 0 : 1
}

function driftLines(name: string, { layer, version, image, compared, marks, since, until }: LayerDrift): string[] {
  const what = `${name}, layer ${layer}`
  if (image === null) return [`${what}: no image is installed`]
  const age = since === null ? '' : `, for ${span(Date.now() - since)}`
  const limit = until === null ? '' : `, until ${stamp(until)} at most`
  const runs = `${what}: ${version ?? image.slice(0, 12)}${age}${limit}`
  const unscanned = marks.some(({ why }) => why === 'hotfix')
    ? '  not scanned during a hotfix'
    : '  not scanned; unless this is a machine or instance layer, run: fleetctl drift --scan'
  const seen =
    compared === null
      ? unscanned
      : compared.error !== null
        ? `  scan failed: ${compared.error}`
        : `  ${compared.total === 0 ? 'matches its image' : `differs in ${plural(compared.total, 'place')}`}: ${plural(compared.files, 'file')}, ${size(compared.bytes)}, at ${stamp(compared.at)}`
  return [
    runs,
    seen,
    ...(compared?.differences ?? []).map(({ path, what }) => `    ${what.padEnd(10)} ${path}`),
    ...marks.map(
      ({ why, reason, at, due }) =>
        `  tainted (${why}) at ${stamp(at)}: ${reason}${due > Date.now() ? `; to be replaced at ${stamp(due)}` : ''}`,
    ),
  ]
}

/** Runs `fleetctl divergence`. Exits with 1 if a node does not run its group's target, or a ledger is unreadable. */
export async function divergence(context: Context): Promise<number> {
  const found = await context.client.call('GET /v1/divergence')
  context.show(found, () =>
    [...found.layers.flatMap(divergenceLines), ...found.unknown.map(unreadableLedger)].map(plain).join('\n'),
  )
  return found.unknown.length === 0 && found.layers.every(({ stragglers }) => stragglers.length === 0) ? 0 : 1
}

const unreadableLedger = (group: string): string => `group ${group}: its ledger could not be read`

function divergenceLines(found: Divergence['layers'][number]): string[] {
  const { group, layer, wanted, running, stragglers, unselected = 0, wholeHost } = found
  const run = running
    .map(each => `${plural(each.nodes, 'node')} ${releaseName(layer, runningName({ ...each, wholeHost }))}`)
    .join(', ')
  const should = wanted === null ? 'no target yet' : `wanted ${releaseName(layer, runningName(wanted))}`
  return [
    `group ${group}, layer ${layer}: ${should}; running: ${run || 'nowhere'}${unselected === 0 ? '' : `; ${unselected} not selected`}`,
    ...stragglers.map(
      ({ name, version, digest, since, reason, remedy }) =>
        `  ${name} runs ${runningName({ version, digest, wholeHost })}${since === null ? '' : `, out of date for ${span(Math.max(0, Date.now() - since))}`}: ${reason}${remedy === undefined ? '' : ` (${remedy})`}`,
    ),
  ]
}

const HOTFIX_LIST_COLUMNS: readonly TableColumn<Hotfixes['hotfixes'][number]>[] = [
  { head: 'NODE', cell: ({ name }) => name },
  { head: 'LAYER', cell: ({ layer }) => layer },
  { head: 'SINCE', cell: ({ mark }) => stamp(mark.at) },
  { head: 'UNTIL', cell: ({ mark }) => stamp(mark.due) },
  { head: 'BY', cell: ({ mark }) => shortKeys(mark.by) },
  { head: 'REASON', cell: ({ mark }) => mark.reason },
]

export async function hotfixList(context: Context): Promise<void> {
  const found = await context.client.call('GET /v1/hotfixes')
  context.show(found, () =>
    [
      found.hotfixes.length === 0 ? 'no node has a hotfix' : tableFor(context, HOTFIX_LIST_COLUMNS, found.hotfixes),
      ...found.silent.map(({ name }) => `${name} has a hotfix but is unreachable`),
    ].join('\n'),
  )
}

const EVIDENCE_LIST_COLUMNS: readonly TableColumn<EvidenceList['evidence'][number]>[] = [
  { head: 'EVIDENCE', cell: ({ digest }) => short(digest) },
  { head: 'NODE', cell: ({ name }) => name },
  { head: 'LAYER', cell: ({ layer }) => layer },
  { head: 'IMAGE', cell: ({ version }) => version ?? '' },
  { head: 'TIME', cell: ({ at }) => stamp(at) },
  { head: 'CAUSE', cell: ({ cause }) => cause },
  { head: 'KEPT BY', cell: ({ holders }) => holders.join(' '), spare: true },
  { head: 'REASON', cell: ({ reason }) => reason },
]

export async function evidenceList(context: Context, node: string | undefined): Promise<void> {
  const list = await context.client.call('GET /v1/evidence', { query: { node } })
  context.show(list, () =>
    list.evidence.length === 0
      ? 'no evidence (diagnostics from before a reinstall or rollback) has been saved'
      : tableFor(context, EVIDENCE_LIST_COLUMNS, list.evidence),
  )
}

export async function evidenceGet(context: Context, digest: string): Promise<void> {
  const found = await context.client.call('GET /v1/evidence/:digest', { params: { digest } })
  const { evidence } = found
  context.show(found, () =>
    [
      fields(context, [
        ['evidence', found.digest],
        ['node', `${evidence.name} (${evidence.node})`],
        ['layer', `${evidence.layer}, slot ${evidence.slot}`],
        ['image', `${evidence.version ?? ''} ${evidence.image.slice(0, 12)}`],
        ['time', stamp(evidence.at)],
        ['cause', `${evidence.cause}: ${evidence.reason}`],
        ['program', `${evidence.program.state}: ${evidence.program.reason}`],
        ['health', `${evidence.health.health}: ${evidence.health.reason}`],
        ['differs in', evidence.drift === null ? 'not compared' : String(evidence.drift.total)],
      ]),
      ...(evidence.drift?.differences ?? []).map(({ path, what, content }) =>
        plain(`  ${what.padEnd(10)} ${path}${content === undefined ? '' : ' (content: --format json)'}`),
      ),
      context.paint('bold', 'last output'),
      ...evidence.log.split('\n').map(plain),
    ].join('\n'),
  )
}
