import { type App, appState, dataLossOf, installRefusal, type LedgerValue } from '../../../rollout/index.ts'
import { placementView } from './member-view.ts'
import { say } from './orders.ts'
import type { Host, Layer, World } from './types.ts'

// Simulates apps that write data, and runs the daemon's code that keeps them with it: in the draft of a plan, and in a
// host that is about to install an app.

const viewOf = (world: World, host: Host, value: LedgerValue) => ({
  ...placementView(world, host, value),
  plans: world.plan,
})

/** Has a program that has just started write to its FLEET_DATA. */
export function writeData(world: World, host: Host, layer: Layer): void {
  if (!world.schedule.data || !layer.isRelease) return
  layer.dataSince ??= world.now
  world.checks.data.runs(host, layer)
}

/** Returns why a host refuses to install an app, as daemon/rollout/layer/data-gate.ts does. */
export function refusalToInstall(world: World, host: Host, layer: Layer): string | undefined {
  const value = host.heard
  if (!world.schedule.data || !layer.isRelease || layer.current !== null || value === undefined) return undefined
  const app = appState(value, layer.name, world.plan)
  const plan = ['canary', 'rolling', 'soaking'].includes(app.resumeTo ?? app.phase)
    ? world.plan(app.plan)?.body
    : undefined
  const isInRollout = plan?.roster.includes(host.node) === true
  if (isInRollout && plan.allowDataLoss) return undefined
  const local = layer.dataSince === undefined ? 'none' : 'own'
  const refusal =
    world.broken === 'data-gate-open' ? undefined : installRefusal(viewOf(world, host, value), app, host.node, local)
  if (refusal === undefined) world.checks.data.installs(host, layer, value)
  else world.tally['held-for-data'] += 1
  layer.isHeld = refusal !== undefined
  // A rollout that needs this host, also to stand in for a lost one or to go back, waits for an operator.
  const goesBack = app.phase === 'reversing' && world.plan(app.plan)?.body.roster.includes(host.node)
  if (layer.isHeld && (isInRollout || goesBack || layer.position.seat !== undefined) && !world.faulty)
    say(world, 'abort', layer.name)
  return refusal
}

/** Whether the daemon on `host` refuses to draft this plan without --allow-data-loss. */
export function losesData(
  world: World,
  host: Host,
  app: App,
  plan: { after: Pick<App, 'placement' | 'assignment'>; hosts: readonly Host[]; changesPlacement: boolean },
): boolean {
  if (!world.schedule.data) return false
  const view = viewOf(world, host, world.watch.newest())
  const hosts = plan.hosts.flatMap(({ node }) => host.member.view.directory.find(node) ?? [])
  if (world.broken !== 'data-loss-unasked' && dataLossOf(view, app, plan.after, { ...plan, hosts })) return true
  world.checks.data.drafted(app.layer, plan.after, plan.changesPlacement)
  return false
}
