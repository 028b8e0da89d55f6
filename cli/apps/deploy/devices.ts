// Helpers for deploying to devices (hosts of class `intermittent`), where a rollout may wait weeks for offline hosts.
import type { AppHost, AppView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { hasEnded, readRollout } from '../../rollouts/find.ts'
import type { Host } from './preflight.ts'

export const areDevices = (hosts: readonly Host[]): boolean => hosts.every(({ intermittent }) => intermittent)

export const isOffline = ({ reachable, lastSeen }: AppHost): boolean => !reachable || lastSeen !== undefined

export const areDevicesWithSomeOffline = (hosts: readonly Host[]): boolean =>
  areDevices(hosts) && hosts.some(({ leftOut }) => leftOut === 'down' || leftOut === 'out-of-range')

/**
 * Returns the generation of a rollout that still waits for offline devices, so that the caller can abort it and start
 * the next plan. Never returns a rollout that was paused by an operator or by a failure.
 */
export async function rolloutToSupersede(
  context: Context,
  app: AppView | undefined,
  hosts: readonly Host[],
): Promise<number | undefined> {
  if (app?.rollout == null || !areDevices(hosts)) return undefined
  if (!areDevicesWithSomeOffline(hosts) && !app.hosts.some(isOffline)) return undefined
  const status = await readRollout(context, app)
  const { phase, cause, generation } = status
  // A rollout with `coordination: local` needs no abort, because the ledger marks it as done when the next rollout
  // starts.
  const endsByItself = app.rollout.local === true && (phase === 'rolling' || phase === 'soaking')
  return hasEnded(status) || endsByItself || (phase === 'paused' && cause?.code !== 'stalled') ? undefined : generation
}
