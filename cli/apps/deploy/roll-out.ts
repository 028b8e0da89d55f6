import type { AppView, Digest, NodeId, RolloutDraft } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readRollout } from '../../rollouts/find.ts'
import { PAUSED } from '../../rollouts/follow.ts'
import { type PlanScope, type RolloutStartOptions, warnOfDelays } from '../../rollouts/start.ts'
import { signAndSubmit } from '../../rollouts/submit.ts'
import { draftToSupersede } from '../../rollouts/supersede.ts'
import type { Signer } from '../../trust/signer.ts'
import { listed, warn } from './preflight.ts'
import { type Action, announce, appReport } from './report.ts'
import { endFailedFirstRollout, isSupersedable, type UnfinishedRollout } from './supersede.ts'

/** The default timings for apps. They are shorter than those of `rollout start`, which also updates whole systems. */
const MIN_HEALTHY_MS = 10_000
const DEADLINE_MS = 2 * 60_000

export interface Rollout extends Omit<PlanScope, 'supersedes'> {
  readonly action: Action
  readonly group: string
  readonly layer: string
  readonly image: Digest
  readonly options: RolloutStartOptions
  readonly superseded?: UnfinishedRollout | undefined
}

/** Fills in the rollout defaults for apps, which are shorter than those for whole-system updates. */
export function withAppDefaults(options: RolloutStartOptions): RolloutStartOptions {
  const {
    deadline = Math.max(DEADLINE_MS, 2 * (options.minHealthy ?? 0)),
    minHealthy = Math.min(MIN_HEALTHY_MS, Math.floor(deadline / 2)),
  } = options
  return { maxFailed: 1, ...options, minHealthy, deadline }
}

/** Signs and submits the plan, and follows it unless `options.detach` is set. Returns the exit code. */
export async function rollOut(context: Context, signer: Signer, rollout: Rollout): Promise<number> {
  const { action, group, layer, image, options, superseded: chosen, ...scope } = rollout
  const ref = { group, app: layer }
  const before = await readRollout(context, ref)
  // An upload can take minutes, in which the rollout may end or be paused.
  const superseded = chosen?.generation === before.generation && isSupersedable(before) ? chosen : undefined
  if (superseded === undefined) await endFailedFirstRollout(context, signer, before, layer)
  const request = { ...withAppDefaults(options), group, layer, image }
  const drafted = await draftToSupersede(context, signer, request, { ...scope, superseded })
  if (superseded !== undefined) announce(context, `this supersedes the unfinished rollout of ${superseded.version}`)
  warnOfDelays(context, drafted)
  if (scope.placement !== undefined) for (const line of departuresOf(drafted.draft)) announce(context, line)
  const code = await signAndSubmit(context, signer, drafted, { ...options, report: appReport(context, layer, action) })
  if (code !== PAUSED || !(await endFailedFirstRollout(context, signer, await readRollout(context, ref), layer)))
    return code
  warn(
    context,
    `there is no earlier release to go back to, so the rollout was aborted; deploy a fixed release, or run "fleetctl undeploy ${layer}"`,
  )
  return 1
}

export const moveLine = (app: string, from: string, to: string): string =>
  `${app} moves with its data from ${from} to ${to}, and stops only while the last changes are copied`

/** Says what becomes of the app on the hosts that a new placement leaves out. */
export function departuresOf({ layer, stopping = [], moves = [], roster }: RolloutDraft): string[] {
  const nameOf = (id: NodeId): string => [...stopping, ...roster].find(({ node }) => node === id)?.name ?? id
  const stopped = stopping.filter(({ node }) => !moves.some(({ from }) => from === node)).map(({ name }) => name)
  return [
    ...moves.map(({ from, to }) => moveLine(layer, nameOf(from), nameOf(to))),
    ...(stopped.length === 0
      ? []
      : [
          `${layer} will be stopped on ${listed(stopped)} once the other hosts are healthy; its data will not be moved or deleted`,
        ]),
  ]
}

export const isUnderWay = (rollout: AppView['rollout']): rollout is NonNullable<AppView['rollout']> =>
  rollout !== null && rollout.phase !== 'rolled-back' && rollout.phase !== 'aborted'

/**
 * Returns rollout options for commands that read no deploy file: the budget, order and timings of the app's last
 * deploy, overridden by any flags. With `isLocal`, each host updates by itself, so only the timings apply.
 */
export function optionsOfLastDeploy(
  { pace, hosts }: Pick<AppView, 'pace'> & { readonly hosts: readonly unknown[] },
  flags: RolloutStartOptions,
  isLocal = false,
): RolloutStartOptions {
  if (pace === null) return flags
  const maxUnavailable = Math.max(1, Math.min(pace.maxUnavailable, hosts.length - 1))
  const times =
    flags.minHealthy === undefined && flags.deadline === undefined
      ? { minHealthy: pace.minHealthy, deadline: pace.deadline }
      : {}
  if (isLocal) return { coordination: 'local', ...times, ...flags }
  const zones = pace.maxPerZone === undefined ? {} : { maxPerZone: pace.maxPerZone }
  const order = pace.orderBy === undefined ? {} : { orderBy: pace.orderBy }
  return { maxUnavailable, ...zones, ...order, ...times, ...flags }
}
