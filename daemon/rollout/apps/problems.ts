// Finds what is wrong with an app as a whole. `status`, `doctor` and the page show the result as it is.
import type { AppProblem, AppView, Manifest, Millis, NodeId, Release } from '../../../protocol/index.ts'
import { type AppState, isOver, jobProblems } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { labelsOf } from '../host-labels.ts'
import { placementProblems } from '../placement/problems.ts'
import type { RequirementsCache } from '../placement/requirements.ts'
import type { ObservedGroup } from './observe.ts'
import { readableSettingsOf } from './readable-settings.ts'

export interface ProblemSources extends ObservedGroup {
  /** Returns the current time on the clock that the members' timestamps use. */
  now(): Millis
  readonly requirements: RequirementsCache
  /** Names the secrets of a release that have a newer value. */
  outdatedSecrets?(release: Release): Promise<string[]>
}

type Found = Pick<AppView, 'problems' | 'canSpread' | 'outdatedSecrets'>

export async function problemsOf(app: AppState, manifest: Manifest | undefined, group: ProblemSources): Promise<Found> {
  const release = manifest?.release
  const outdatedSecrets = (release && (await group.outdatedSecrets?.(release))) ?? []
  const placement = await ofPlacement(app, group)
  const problems = [
    ...ofJobs(app, release, group),
    ...(placement.problems ?? []),
    ...(isOver(app.phase) ? ofSecrets(app, outdatedSecrets) : []),
  ]
  return {
    ...(problems.length > 0 && { problems }),
    ...(placement.canSpread && { canSpread: true }),
    ...(outdatedSecrets.length > 0 && { outdatedSecrets }),
  }
}

function ofJobs(app: AppState, release: Release | undefined, { members }: ProblemSources): AppProblem[] {
  const find = (node: NodeId) => members.find(({ id }) => id === node)
  const jobs = (app.target && release && readableSettingsOf(release)?.jobs) ?? {}
  return jobProblems(app, jobs, { now: wallClock(), find }).map(({ job, code, text, remedy, command }) => ({
    code,
    severity: 'problem',
    text: `job ${job} ${text}`,
    remedy,
    command,
  }))
}

async function ofPlacement(app: AppState, { value, members, requirements, plan, now }: ProblemSources): Promise<Found> {
  if (app.assignment === null) return {}
  await requirements.load(value)
  const view = { value, members, labelsOf, requirements, plans: plan, now: now(), watchingSince: now() }
  return placementProblems(view, app)
}

function ofSecrets({ layer, group }: AppState, outdated: readonly string[]): AppProblem[] {
  if (outdated.length === 0) return []
  return [
    {
      code: 'outdated-secret',
      severity: 'warning',
      text: `it has an old value of ${outdated.join(', ')}`,
      remedy: 'Apply the new value.',
      command: `fleetctl secret apply ${layer} --group ${group}`,
    },
  ]
}
