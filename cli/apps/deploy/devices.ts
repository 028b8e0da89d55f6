// Helpers for deploying to devices (hosts of class `intermittent`), where a rollout may wait weeks for offline hosts.
import { type AppHost, type AppView, type Plan, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { hasEnded, readRollout } from '../../rollouts/find.ts'
import { giveOrder } from '../../rollouts/order.ts'
import type { Signer } from '../../trust/signer.ts'
import type { Host } from './preflight.ts'
import { announce } from './report.ts'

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

/**
 * Aborts the earlier rollout if it has not ended in the meantime. That rollout's hosts then update directly to the
 * image of `plan`.
 */
export async function supersede(context: Context, signer: Signer, plan: Plan, generation: number): Promise<void> {
  const order = { group: plan.group, generation, verb: 'abort', reason: `superseded by ${plan.version}` } as const
  try {
    const { image } = await giveOrder(context, order, signer)
    announce(context, `this supersedes the unfinished rollout of ${image?.version ?? `generation ${generation}`}`)
  } catch (error) {
    if (toFleetError(error).detail?.refused !== 'phase') throw error
  }
}
