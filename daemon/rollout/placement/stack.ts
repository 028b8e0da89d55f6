// Places the releases of a stack deploy one after another, so that each counts the ports, memory and volumes of the rest.
import { FleetError, type NodeId, type Placement } from '../../../protocol/index.ts'
import {
  type App,
  appState,
  asAppLedger,
  dataOf,
  type PlacementView,
  placedOn,
  type Requirements,
  volumePartners,
} from '../../../rollout/index.ts'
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
  // An app claims its new ports and memory only once it has its hosts, but its volumes link other apps from the start.
  const pending = new Map<string, Requirements>(
    apps.map(({ layer, release: { volumes } }) => [layer, { memory: 0, volumes }]),
  )
  const view = (): PlacementView => ({ ...current, value: ledger, pending })
  const stored = (layer: string): App => appState(ledger, layer)
  const put = (app: App): void => {
    ledger = { ...ledger, apps: [...ledger.apps.filter(({ layer }) => layer !== app.layer), app] }
  }
  const order = apps.toSorted((a, b) => freedomOf(current, a) - freedomOf(current, b))
  const before = new Map(apps.map(({ layer }) => [layer, stored(layer)]))
  // A new app has no placement yet, which would count as running on every host.
  for (const app of before.values()) if (app.target === null) put({ ...app, assignment: [] })
  for (const [at, app] of order.entries()) {
    const was = before.get(app.layer)!
    put(was)
    const partners = volumePartners(view(), was, app.release)
    const leads = was.target === null && partners.every(({ hosts }) => hosts.length === 0)
    const followers = order.slice(at + 1).filter(({ layer }) => leads && partners.some(each => each.app === layer))
    const { change } = await placeAhead(app, followers, asked => place(view(), asked))
    pending.set(app.layer, app.release)
    const placed = change.placement === undefined ? (was.undeployedFrom ?? was) : change
    put({ ...was, placement: placed.placement ?? null, assignment: placed.assignment ?? null, undeployedFrom: null })
  }
  const assignments = new Map<string, readonly NodeId[]>()
  for (const { layer, release } of apps) {
    const app = stored(layer)
    assertBesidePartners(current, layer, placedOn(current, app), volumePartners(view(), app, release))
    if (app.assignment !== null) assignments.set(layer, app.assignment)
  }
  return assignments
}

/** Places an app on hosts that also have the ports and memory for the apps that must follow it, if there are any. */
async function placeAhead(
  app: StackApp,
  followers: readonly StackApp[],
  place: (app: StackApp) => Promise<PlacementDraft>,
): Promise<PlacementDraft> {
  if (followers.length === 0) return place(app)
  const all = [app, ...followers].map(({ release }) => release)
  const release: ReleaseNeeds = {
    ...app.release,
    memory: all.reduce((sum, { memory }) => sum + memory, 0),
    ports: tags => all.flatMap(({ ports }) => ports?.(tags) ?? []),
  }
  try {
    return await place({ ...app, release })
  } catch (error) {
    if (!(error instanceof FleetError) || error.code !== 'refused') throw error
    // The followers may need fewer hosts. If not, the refusal should name the app that does not fit.
    return place(app)
  }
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
