// Decides which of an app's unfinished rollouts the next plan may end.
import type { AppView, RolloutStatusView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { hasEnded, readRollout } from '../../rollouts/find.ts'
import { giveOrder } from '../../rollouts/order.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import type { Superseded } from '../../rollouts/supersede.ts'
import { type Signer, signsAlone } from '../../trust/signer.ts'
import { endsByItself } from '../group.ts'
import { areDevices, areDevicesWithSomeOffline, isOffline } from './devices.ts'
import type { Host } from './preflight.ts'

export interface UnfinishedRollout extends Superseded {
  readonly version: string
}

/**
 * The voters end an app's first rollout if it fails. It pauses instead if `rollout start` or an older fleetctl signed
 * its plan, or if the ledger has the format of fleetd 0.1 and 0.2.
 */
const isFailedFirst = ({ phase, failed, target }: RolloutStatusView): boolean =>
  phase === 'paused' && failed > 0 && target === null

/** Any other rollout that an operator or a failure has paused is never superseded. */
export const isSupersedable = (status: RolloutStatusView): boolean =>
  isFailedFirst(status) || (!hasEnded(status) && (status.phase !== 'paused' || status.cause?.code === 'stalled'))

const waitsForDevices = (app: AppView, hosts: readonly Host[]): boolean =>
  areDevices(hosts) && !endsByItself(app) && (areDevicesWithSomeOffline(hosts) || app.hosts.some(isOffline))

/** Returns the app's rollout if a plan with these options supersedes it. */
export function supersededBy(
  { sign }: RolloutStartOptions,
  hosts: readonly Host[],
  { app, rollout }: { readonly app: AppView | undefined; readonly rollout: RolloutStatusView | undefined },
): UnfinishedRollout | undefined {
  // A plan that is saved to a file may be submitted much later, or never.
  if (sign !== undefined || app === undefined || rollout === undefined || !isSupersedable(rollout)) return undefined
  const { generation, image, reason } = rollout
  const unfinished = { generation, version: image?.version ?? `generation ${generation}` }
  if (isFailedFirst(rollout)) return { ...unfinished, reason }
  return waitsForDevices(app, hosts) ? unfinished : undefined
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

/** Aborts a failed first rollout when there is no plan to send the abort with. Returns true if it was aborted. */
export async function endFailedFirstRollout(
  context: Context,
  signer: Signer,
  status: RolloutStatusView,
  app: string,
): Promise<boolean> {
  if (!isFailedFirst(status)) return false
  const { group, generation, reason } = status
  const [found] = (await context.client.call('GET /v1/apps', { query: { app, group } })).apps
  if (found?.rollout?.generation !== generation) return false
  await giveOrder(context, { group, generation, verb: 'abort', reason }, signer)
  return true
}
