// Places the releases of a stack deploy one after another, so that each counts the ports, memory and volumes of the rest.
import type { NodeId, Placement } from '../../../protocol/index.ts'
import { type App, appState, asAppLedger, dataOf, type PlacementView, volumePartners } from '../../../rollout/index.ts'
import { assertBesidePartners, type PlacementDraft, type ReleaseNeeds } from './draft.ts'

export interface StackApp {
  readonly layer: string
  readonly placement: Placement | null
  readonly release: ReleaseNeeds
}

/** Returns the hosts of each app that has replicas. `place` drafts the placement of one app. */
export async function placeStack(
  current: PlacementView,
  apps: readonly StackApp[],
  place: (view: PlacementView, app: StackApp) => Promise<PlacementDraft>,
): Promise<Map<string, readonly NodeId[]>> {
  let ledger = asAppLedger(current.value, current.plans)
  const pending = new Map(apps.map(({ layer, release }) => [layer, release]))
  const view = (): PlacementView => ({ ...current, value: ledger, pending })
  const stored = (layer: string): App => appState(ledger, layer)
  const put = (app: App): void => {
    ledger = { ...ledger, apps: [...ledger.apps.filter(({ layer }) => layer !== app.layer), app] }
  }
  const order = apps.toSorted((a, b) => freedomOf(current, a) - freedomOf(current, b))
  const before = new Map(apps.map(({ layer }) => [layer, stored(layer)]))
  // A new app has no placement yet, which would count as running on every host.
  for (const app of before.values()) if (app.target === null) put({ ...app, assignment: [] })
  for (const app of order) {
    const was = before.get(app.layer)!
    put(was)
    const { change } = await place(view(), app)
    const placed = change.placement === undefined ? (was.undeployedFrom ?? was) : change
    put({ ...was, placement: placed.placement ?? null, assignment: placed.assignment ?? null, undeployedFrom: null })
  }
  const assignments = new Map<string, readonly NodeId[]>()
  for (const { layer, release } of apps) {
    const { assignment } = stored(layer)
    if (assignment === null) continue
    assertBesidePartners(current, layer, assignment, volumePartners(view(), stored(layer), release))
    assignments.set(layer, assignment)
  }
  return assignments
}

/** Ranks an app by how freely it can choose its hosts. Those with the least choice go first, and their partners follow. */
function freedomOf(view: PlacementView, { layer, placement, release }: StackApp): number {
  const app = appState(view.value, layer, view.plans)
  const limits = [
    dataOf(view, app).hosts.length > 0,
    placement !== null && placement.hosts.length + placement.tags.length > 0,
    (app.undeployedFrom ?? app).assignment !== null,
    release.ports !== undefined,
    release.memory > 0,
    true,
  ]
  return limits.indexOf(true)
}
