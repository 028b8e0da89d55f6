// Helpers for deploying to devices (hosts of class `intermittent`), where a rollout may wait weeks for offline hosts.
import type { AppHost, AppView, RolloutStatusView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { hasEnded, readRollout } from '../../rollouts/find.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { type Signer, signsAlone } from '../../trust/signer.ts'
import { endsByItself } from '../group.ts'
import type { Host } from './preflight.ts'

export const areDevices = (hosts: readonly Host[]): boolean => hosts.every(({ intermittent }) => intermittent)

export const isOffline = ({ reachable, lastSeen }: AppHost): boolean => !reachable || lastSeen !== undefined

export const areDevicesWithSomeOffline = (hosts: readonly Host[]): boolean =>
  areDevices(hosts) && hosts.some(({ leftOut }) => leftOut === 'down' || leftOut === 'out-of-range')

export interface UnfinishedRollout {
  readonly generation: number
  readonly version: string
}

/** A rollout that an operator or a failure has paused is never superseded. */
export const isSupersedable = (status: RolloutStatusView): boolean =>
  !hasEnded(status) && (status.phase !== 'paused' || status.cause?.code === 'stalled')

/** Returns the app's rollout if it still waits for offline devices, so that a plan with these options supersedes it. */
export function supersededBy(
  { sign }: RolloutStartOptions,
  hosts: readonly Host[],
  { app, rollout }: { readonly app: AppView | undefined; readonly rollout: RolloutStatusView | undefined },
): UnfinishedRollout | undefined {
  // A plan that is saved to a file may be submitted much later, or never.
  if (sign !== undefined || app === undefined || rollout === undefined || !isSupersedable(rollout)) return undefined
  if (!areDevices(hosts) || endsByItself(app)) return undefined
  if (!areDevicesWithSomeOffline(hosts) && !app.hosts.some(isOffline)) return undefined
  const { generation, image } = rollout
  return { generation, version: image?.version ?? `generation ${generation}` }
}

/** Like `supersededBy`, for a caller that has not read the rollout. */
export async function rolloutToSupersede(
  context: Context,
  signer: Signer,
  options: RolloutStartOptions,
  { app, hosts }: { readonly app: AppView | undefined; readonly hosts: readonly Host[] },
): Promise<UnfinishedRollout | undefined> {
  if (app?.rollout == null || !signsAlone(signer)) return undefined
  return supersededBy(options, hosts, { app, rollout: await readRollout(context, app) })
}
