// `data list` and `data verify`.
import { ageText, FleetError, type RepositoryView, type Result, type SnapshotView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { showElapsed } from '../../output/progress.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { plain, plural, releaseName, size, span, stamp } from '../../output/text.ts'
import { signerOf } from '../../trust/signer.ts'
import { listed } from '../deploy/preflight.ts'
import { findApp, readApps, requireApp } from '../group.ts'
import { type Candidate, candidatesFor, originOf, readData, shortId } from './choose.ts'
import { HOW_TO_GET_SNAPSHOTS } from './hint.ts'
import type { DataFlags } from './operate.ts'
import { describeProgress, placeOf } from './order.ts'

type Listing = Result<'GET /v1/data/:group'>

interface Row {
  readonly repository: RepositoryView
  readonly snapshot: SnapshotView
}

const ago = (at: number): string => ageText(at, Date.now())

const copiesOf = ({ repository, snapshot }: Row): string[] => [
  ...snapshot.hosts.filter(({ node }) => node !== repository.owner.node).map(({ name }) => name),
  ...(snapshot.isOffsite ? ['offsite'] : []),
]

const reasonOf = ({ reason, before }: SnapshotView): string =>
  before !== undefined ? `before ${before.to}` : reason === 'restore' ? 'before a restore' : reason

const COLUMNS: readonly TableColumn<Row>[] = [
  { head: 'SNAPSHOT', cell: ({ snapshot }) => shortId(snapshot.id) },
  { head: 'TIME', cell: ({ snapshot }) => stamp(snapshot.at) },
  { head: 'HOST', cell: ({ repository }) => repository.owner.name },
  { head: 'SIZE', cell: ({ snapshot }) => size(snapshot.bytes), align: 'right' },
  {
    head: 'PAUSE',
    cell: ({ snapshot }) => (snapshot.kind === 'files' ? span(snapshot.pauseMs) : ''),
    align: 'right',
    wide: true,
  },
  {
    head: 'RELEASE',
    cell: ({ repository, snapshot }) => releaseName(repository.app, snapshot.release ?? ''),
    spare: true,
  },
  { head: 'REASON', cell: ({ snapshot }) => reasonOf(snapshot), spare: true },
  {
    head: 'COPIES',
    cell: row => (copiesOf(row).length === 0 ? { text: 'none', tint: 'yellow' } : copiesOf(row).join(', ')),
    minWidth: 12,
  },
]
const OF_ALL: readonly TableColumn<Row>[] = [
  { head: 'APP', cell: ({ repository }) => repository.apps.join(', ') },
  { head: 'GROUP', cell: ({ repository }) => repository.group },
  ...COLUMNS.filter(({ head }) => head !== 'RELEASE' && head !== 'REASON'),
]
const OFFSITE: readonly TableColumn<Candidate>[] = [
  { head: 'SNAPSHOT', cell: ({ source }) => shortId(source.snapshot) },
  { head: 'TIME', cell: ({ at }) => stamp(at) },
  { head: 'HOST', cell: ({ host }) => host },
  { head: 'RELEASE', cell: ({ release }) => release ?? '' },
  { head: 'REASON', cell: ({ reason }) => reason ?? '' },
]

function lossOf(repository: RepositoryView): string {
  const { app, owner, snapshots, isDamaged } = repository
  const safe = snapshots.findLast(snapshot => !snapshot.isOutdated && copiesOf({ repository, snapshot }).length > 0)
  if (isDamaged)
    return `${app} on ${owner.name}: files of the snapshots up to ${stamp(snapshots.at(-1)!.at)} are lost, so some may not restore`
  if (!owner.runsApp) return `${app} no longer runs on ${owner.name}, whose snapshots stay until you delete them`
  if (!owner.reachable)
    return `${app} on ${owner.name}: the host is down, and its newest snapshot is ${ago(snapshots.at(-1)!.at)} old`
  return `${app} on ${owner.name}: losing the host now would lose ${safe === undefined ? 'all its present data' : `the writes of the last ${ago(safe.at)}`}`
}

/** The groups that may have snapshots of an app, which need not be deployed any more. */
export async function groupsOf(
  context: Context,
  app: string | undefined,
  group: string | undefined,
): Promise<string[]> {
  if (group !== undefined) return [group]
  const deployed = app === undefined ? undefined : await findApp(context, app, undefined)
  if (deployed !== undefined) return [deployed.group]
  const { apps } = await readApps(context, { app, undeployed: 'true' })
  if (app !== undefined && apps.length === 0) await requireApp(context, app, undefined)
  return [...new Set(apps.map(each => each.group))].sort()
}

export async function list(context: Context, app: string | undefined, flags: DataFlags): Promise<void> {
  const origin = originOf(flags.from, { group: '', app: app ?? '' })
  if (flags.from !== undefined && app === undefined) throw new FleetError('bad-input', '--from needs an app')
  if (origin.type === 'offsite') {
    const place = await placeOf(context, await requireApp(context, app!, flags.group), flags.node)
    const found = await candidatesFor(context, await signerOf(context), place, origin)
    const snapshots = found.map(({ source, at, host, release, reason }) => ({
      id: source.snapshot,
      at,
      host,
      release,
      reason,
    }))
    return context.show({ snapshots }, () =>
      found.length === 0 ? 'the repository has no snapshots' : tableFor(context, OFFSITE, found),
    )
  }
  const name = origin.app || undefined
  const groups = await groupsOf(context, name, origin.group || flags.group)
  const listings: Listing[] = await Promise.all(groups.map(group => readData(context, group, name)))
  const repositories = listings
    .flatMap(each => each.repositories)
    .filter(({ owner, snapshots }) => snapshots.length > 0 && [undefined, owner.name, owner.node].includes(flags.node))
    .sort((a, b) => a.app.localeCompare(b.app) || a.snapshots.at(-1)!.at - b.snapshots.at(-1)!.at)
  const [activities, unreachable] = [
    listings.flatMap(each => each.activities),
    listings.flatMap(each => each.unreachable),
  ]
  const kept = listings.flatMap(each => each.kept)
  context.show(
    { repositories: repositories.map(({ sealedKeys: _, ...rest }) => rest), activities, kept, unreachable },
    () => {
      const rows = repositories.flatMap(repository =>
        repository.snapshots.slice(name === undefined ? -1 : 0).map(snapshot => ({ repository, snapshot })),
      )
      const notes = [
        ...repositories.map(lossOf),
        ...kept.map(
          each => `${each.app} has failed over from ${each.name}, which keeps its newer data in ${each.path}`,
        ),
        ...activities.map(each => `${each.app} on ${each.name}: ${describeProgress(each.progress)}`),
        ...(unreachable.length === 0 ? [] : [`${listed(unreachable)} did not answer, and may have more`]),
      ]
      const table =
        rows.length === 0
          ? `there are no snapshots${name === undefined ? '' : ` of ${name}`}; ${HOW_TO_GET_SNAPSHOTS}`
          : name === undefined
            ? tableFor(context, OF_ALL, rows)
            : tableFor(
                context,
                COLUMNS,
                rows.toSorted((a, b) => a.snapshot.at - b.snapshot.at),
              )
      return [table, ...(notes.length === 0 ? [] : ['', ...notes.map(plain)])].join('\n')
    },
  )
}

export async function verify(context: Context, app: string, flags: DataFlags): Promise<number> {
  const groups = await groupsOf(context, app, flags.group)
  if (groups.length > 1)
    throw new FleetError('bad-input', `${app} has run in groups ${groups.join(', ')}; choose one with --group`)
  const result = await context.client
    .stream('POST /v1/data/:group/:app/verify', { params: { group: groups[0]!, app } }, () => undefined)
    .finally(showElapsed(context, 'reading the copies'))
  if (result.copies.length === 0) throw new FleetError('not-found', `no host that is up has snapshots of ${app}`)
  const verdict = ({ name, files, damaged, problem }: (typeof result.copies)[number]): string =>
    `${name}: ${damaged === 0 ? `all ${plural(files, 'file')} are intact` : `${damaged} of ${plural(files, 'file')} damaged, ${problem === null ? 'and replaced' : `and not replaced: ${problem}`}`}`
  context.show(result, () =>
    [
      ...result.copies.map(verdict).sort(),
      ...(result.unreachable.length === 0 ? [] : [`${listed(result.unreachable)} did not answer`]),
    ]
      .map(plain)
      .join('\n'),
  )
  return result.copies.some(({ problem }) => problem !== null) ? 1 : 0
}
