import type { AppHost, AppView } from '../../../protocol/api/index.ts'
import { ageText, copiesText } from '../../../protocol/api/snapshot-status.ts'
import type { RolloutPhase } from '../../../protocol/rollouts/phase.ts'
import type { Tint } from '../../output/paint.ts'
import type { TableCell, TableColumn } from '../../output/table.ts'
import { releaseName, short } from '../../output/text.ts'

type Image = NonNullable<AppView['target']>

const FORWARD_PHASES: readonly string[] = ['canary', 'rolling', 'soaking', 'paused']

/**
 * Returns the release being rolled out. The app's `target` cannot be used, because it changes only when the rollout is
 * done.
 */
const incoming = ({ rollout }: AppView): Image | undefined =>
  rollout !== null && FORWARD_PHASES.includes(rollout.phase) ? rollout.image : undefined

const selected = ({ hosts }: AppView): AppHost[] => hosts.filter(({ standing }) => standing?.state !== 'unselected')

function onTarget(app: AppView): number {
  const image = incoming(app)
  return image === undefined ? app.onTarget : selected(app).filter(({ digest }) => digest === image.digest).length
}

/** Counts the healthy hosts regardless of release, since the old and new releases both serve during a rollout. */
const healthy = (app: AppView): number => selected(app).filter(({ health }) => health === 'passing').length

/** Formats `count/total` as a table cell, where the total is the number of hosts that should run the app. */
function share(app: AppView, count: number, tintIfShort: Tint): TableCell {
  const wanted = Math.max(app.placement?.replicas ?? 0, selected(app).length)
  return { text: `${count}/${wanted}`, tint: count > 0 && count === wanted ? 'green' : tintIfShort }
}

function healthCell(app: AppView): TableCell {
  const hosts = selected(app)
  const isStopped = ({ digest, reachable }: AppHost): boolean => digest === app.target?.digest || !reachable
  if (app.stopped !== undefined && incoming(app) === undefined && hosts.every(isStopped)) return { text: 'stopped' }
  const isWhole = hosts.length >= (app.placement?.replicas ?? 1)
  const hasCompleted = isWhole && hosts.every(({ completed, health }) => completed && health === 'passing')
  return hasCompleted ? { text: 'completed', tint: 'green' } : share(app, healthy(app), 'red')
}

const imageText = ({ app }: AppView, image: Image | null): string =>
  image === null ? '' : releaseName(app, image.version ?? short(image.digest))

/** Labels for unsuccessful rollouts. They go before the version, since "3 rolled back" would read like a count. */
const ENDINGS: Partial<Record<RolloutPhase, string>> = {
  reversing: 'rolling back from',
  'rolled-back': 'rolled back from',
  aborted: 'aborted while deploying',
}

function rolloutText(app: AppView): string {
  const { rollout, target } = app
  if (rollout === null) return ''
  if (incoming(app) === undefined) return `${ENDINGS[rollout.phase] ?? rollout.phase} ${imageText(app, rollout.image)}`
  const replaces = target !== null && target.digest !== rollout.image.digest
  return replaces ? `${rollout.phase}, from ${imageText(app, target)}` : rollout.phase
}

/** Shows the worst of the app's hosts. */
function snapshotCell({ hosts }: AppView): TableCell {
  const all = hosts.flatMap(({ snapshots }) => snapshots ?? [])
  if (all.length === 0) return { text: '' }
  const [at, copies] = [Math.min(...all.map(each => each.at ?? 0)), Math.min(...all.map(each => each.copies))]
  const text = at === 0 ? 'none yet' : `${ageText(at, Date.now())}, ${copiesText(copies)}`
  return { text, tint: all.some(({ problem }) => problem) ? 'red' : at === 0 ? 'yellow' : 'green' }
}

const COLUMNS: readonly TableColumn<AppView>[] = [
  { head: 'APP', cell: ({ app }) => app },
  { head: 'GROUP', cell: ({ group }) => group },
  { head: 'TARGET', cell: app => imageText(app, incoming(app) ?? app.stopped ?? app.target) },
  { head: 'ON TARGET', cell: app => share(app, onTarget(app), 'yellow'), align: 'right' },
  { head: 'HEALTHY', cell: healthCell, align: 'right' },
]

export const statusColumns = (apps: readonly AppView[]): TableColumn<AppView>[] => [
  ...COLUMNS,
  ...(apps.some(({ hosts }) => hosts.some(({ snapshots }) => snapshots))
    ? [{ head: 'SNAPSHOT', cell: snapshotCell, spare: true } as const]
    : []),
  { head: 'ROLLOUT', cell: rolloutText },
]
