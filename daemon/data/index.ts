// The data of this host's apps: snapshots with restic, their copies on other hosts and offsite, restores, tars and moves.
// It stops and pauses apps only through their drivers, never follows a link in their data, and never fills the disk.
import { setMaxListeners } from 'node:events'
import {
  type DataOrder,
  type DataProgress,
  FleetError,
  type PublicKey,
  type Result,
  type SnapshotStatus,
  type Statement,
  settings,
} from '../../protocol/index.ts'
import type { Workload } from '../host/drivers/index.ts'
import type { DataContext } from './context.ts'
import { listData, type Verification, verifyData } from './listing.ts'
import type { Admission } from './moves/arrivals.ts'
import type { Departures } from './moves/departures.ts'
import { Moves } from './moves/index.ts'
import { assertMayReach } from './offsite.ts'
import { type DataClient, OrderRun } from './orders.ts'
import { createParts } from './parts.ts'
import { PlanRestores } from './plans/restores.ts'
import { PlanSnapshots } from './plans/snapshots.ts'
import { Holder } from './repositories/holder.ts'
import { assertRestic } from './restic.ts'
import { Upkeep } from './upkeep.ts'

export type { DataLedger, MoveLedger } from './context.ts'
export type { DataClient } from './orders.ts'

export interface AppData {
  readonly planSnapshots: PlanSnapshots
  readonly planRestores: PlanRestores
  /** Call before an app's first release on this host is checked against its data. */
  settleMoves(): Promise<void>
  /** Call when a release has passed that check, if the app may not go on with the data that it last had here. */
  beforeInstall(app: string): Promise<void>
  /**
   * Call before that release starts. Waits for a move to this host, and puts its data in place. With `mustBePlaced`, it
   * throws if the move has been cancelled.
   */
  admit(app: string, how: Admission, signal: AbortSignal): Promise<void>
  readonly departures: Pick<Departures, 'withData' | 'atRisk' | 'evacuate'>
  /** Says how far the work on an app's data is, if there is any. */
  activities(): { readonly app: string; readonly progress: DataProgress }[]
  isLoadingDump(app: string): boolean
  /** Of the apps whose settings ask for snapshots. */
  statuses(): ReadonlyMap<string, SnapshotStatus>
  problems(app: string): string[]
  /** Throws `refused` if this host cannot take the snapshots that a release asks for. Returns warnings. */
  verify(app: string, workload: Workload, signal: AbortSignal): Promise<string[]>
  order(
    order: Statement<DataOrder>,
    caller: PublicKey,
    client: DataClient,
  ): Pick<OrderRun, 'assertAllowed' | 'carryOut'>
  list(group: string, app: string | undefined, signal: AbortSignal): Promise<Result<'GET /v1/data/:group'>>
  verifyCopies(group: string, app: string, how: Verification): Promise<Result<'POST /v1/data/:group/:app/verify'>>
  /** Call once the layers have been added. */
  start(): void
  stop(): Promise<void>
}

export async function createAppData(init: Omit<DataContext, 'signal'>): Promise<AppData> {
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal)
  const context = { ...init, signal: stopping.signal }
  const parts = createParts(context, () => upkeep.changed())
  const upkeep = new Upkeep(parts)
  await parts.store.load()
  new Holder(context, parts.store, parts.peers, parts.operations).serve()
  const moves = new Moves(parts)
  return {
    departures: moves.departures,
    activities: () => parts.operations.list(),
    settleMoves: () => moves.arrivals.settle(),
    async beforeInstall(app) {
      const local = (await context.host.dataOwners?.inspect(app)) ?? 'own'
      if (local !== 'own') await parts.owner.markOutdated([app], local === 'none' ? 'new on this host' : 'replaced')
    },
    admit: (app, how, signal) => moves.arrivals.admit(app, how, signal),
    planSnapshots: new PlanSnapshots(parts),
    planRestores: new PlanRestores(parts),
    isLoadingDump: app => parts.restores.loading.has(app),
    statuses: () => upkeep.statuses,
    problems: app => upkeep.problems(app),
    async verify(app, { run: { data, volumes } }, signal) {
      if (data === undefined) return []
      await assertRestic(signal)
      if (data.offsite !== undefined) assertMayReach(context, app, data.offsite.repository)
      const isLeftOut = (volume: string): boolean =>
        /^\//.test(settings.splitVolume(volume).source ?? '') && !settings.splitVolume(volume).options.includes('ro')
      return (data.dump === undefined ? volumes.filter(isLeftOut).slice(0, 3) : []).map(
        volume => `snapshots leave out the host path in ${volume}; use a named volume for data`,
      )
    },
    order: (order, caller, client) => new OrderRun(parts, upkeep, order, caller, client),
    list: (group, app, signal) => listData(parts, group, app, signal),
    verifyCopies: (group, app, how) => verifyData(parts, group, app, how),
    start() {
      upkeep.start()
      moves.start()
    },
    async stop() {
      upkeep.stop()
      moves.stop()
      stopping.abort(new FleetError('unavailable', 'the daemon is stopping'))
      await parts.operations.idle()
    },
  }
}
