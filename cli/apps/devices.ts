// Deploying to hosts that are all intermittent, where a rollout may wait for weeks.
import { type AppView, type Plan, toFleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { hasEnded, readRollout } from '../rollouts/find.ts'
import { giveOrder } from '../rollouts/order.ts'
import type { Signer } from '../trust/signer.ts'
import type { Host } from './preflight.ts'
import { announce } from './report.ts'

export const areDevices = (hosts: readonly Host[]): boolean => hosts.every(({ intermittent }) => intermittent)

export const areDevicesWithSomeOffline = (hosts: readonly Host[]): boolean =>
  areDevices(hosts) && hosts.some(({ leftOut }) => leftOut === 'down' || leftOut === 'out-of-range')

/** The rollout that an app's next plan must not wait for. One that an operator or a failure has paused stays. */
export async function rolloutToSupersede(
  context: Context,
  app: AppView | undefined,
  hosts: readonly Host[],
): Promise<number | undefined> {
  if (app?.rollout == null || !areDevicesWithSomeOffline(hosts)) return undefined
  const status = await readRollout(context, app)
  const { phase, cause, generation } = status
  // The ledger itself completes a local rollout when the next one starts.
  const endsByItself = app.rollout.local === true && (phase === 'rolling' || phase === 'soaking')
  return hasEnded(status) || endsByItself || (phase === 'paused' && cause?.code !== 'stalled') ? undefined : generation
}

/** Aborts the earlier rollout, unless it has just ended. Its hosts go from whatever they run to the image of `plan`. */
export async function supersede(context: Context, signer: Signer, plan: Plan, generation: number): Promise<void> {
  const order = { group: plan.group, generation, verb: 'abort', reason: `superseded by ${plan.version}` } as const
  try {
    const { image } = await giveOrder(context, order, signer)
    announce(context, `this supersedes the unfinished rollout of ${image?.version ?? `generation ${generation}`}`)
  } catch (error) {
    if (toFleetError(error).detail?.refused !== 'phase') throw error
  }
}
