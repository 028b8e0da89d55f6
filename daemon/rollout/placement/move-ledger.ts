import { assertMayUseData, FleetError, windowsAt } from '../../../protocol/index.ts'
import {
  type App,
  type AppState,
  appState,
  appsOf,
  destinationFor,
  failoverOf,
  genesis,
  isForward,
  isOver,
  isPausedByStall,
  isPlaced,
  isStopped,
  type LedgerValue,
  matchesPlacement,
  type PlacementView,
  planOfMove,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { MoveLedger } from '../../data/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'
import { type RequirementsCache, requirementsOf } from './requirements.ts'

const TIMEOUT_MS = 10_000

/** Reads and changes the moves in the ledger of this host's group. */
export function createMoveLedger(
  { labels, directory, network: { self }, now, latest, trust }: NodeContext,
  ledger: Pick<Ledger, 'known' | 'read' | 'propose' | 'plans' | 'subscribe'>,
  requirements: RequirementsCache,
): MoveLedger {
  const plans = ledger.plans.get
  const known = (): LedgerValue | undefined => ledger.known(labels().group)
  const value = (): LedgerValue => known() ?? genesis(labels().group, [])
  const app = (name: string): AppState => appState(value(), name, plans)
  const noQuorum = (): FleetError => new FleetError('no-quorum', `the voters of group ${labels().group} do not answer`)
  const compiled = async (name: string): Promise<App> => {
    await compileSelectors([app(name).placement?.tags ?? []])
    return app(name)
  }
  const namesOf = (test: (app: App) => boolean): string[] =>
    appsOf(value())
      .filter(test)
      .map(({ layer }) => layer)
  const view = async (): Promise<PlacementView> => {
    await requirements.load(value())
    return { value: value(), members: directory.all(), labelsOf, requirements, plans, now: now(), watchingSince: now() }
  }
  return {
    app,
    isKnown: () => known() !== undefined,
    subscribe: ledger.subscribe,
    writesToHost: manifest =>
      manifest !== undefined && requirementsOf(manifest.kind, manifest.release).writesToHost === true,
    assertMayMove: ({ signers }, uses) => assertMayUseData(trust.demand().policy, signers, uses),
    async read(signal) {
      if ((await ledger.read(labels().group, timeLimit(TIMEOUT_MS, signal)).catch(() => null)) === null)
        throw noQuorum()
    },
    async propose(step, signal) {
      const action = { type: 'move', ...step, now: wallClock() } as const
      const answer = await ledger.propose(labels().group, action, timeLimit(TIMEOUT_MS, signal)).catch(() => undefined)
      if (answer === undefined || answer.type === 'no-quorum') throw noQuorum()
      if (answer.type === 'refused' && answer.refusal.refused !== 'unchanged')
        throw new FleetError('conflict', answer.refusal.reason)
    },
    underWay: () =>
      appsOf(value()).flatMap(({ layer, moves }) =>
        moves?.current === undefined ? [] : { id: moves.last, ...moves.current, apps: [layer] },
      ),
    planned: () =>
      appsOf(value())
        .filter(({ phase, plan }) => !isOver(phase) && plans(plan!)?.body.moves !== undefined)
        .flatMap(({ layer }) => {
          const state = app(layer)
          const plan = plans(state.plan!)!
          const to = plan.body.moves!.find(({ from }) => from === self)?.to
          const goesOn = (isForward(state.phase) || isPausedByStall(state)) && state.waitsFor === undefined
          const isDue = to !== undefined && goesOn && state.assignment?.includes(self) !== false
          // A window must be open for the move to begin, but not for it to end.
          const mayBegin = state.moves?.current?.from === self || windowsAt(plan.body.windows, latest()).open
          return isDue && mayBegin && planOfMove(state, plans, { from: self, to }) ? [{ plan, to }] : []
        }),
    planOf(move) {
      const planned = move.apps.map(app).find(each => planOfMove(each, plans, move))
      return planned && plans(planned.plan!)
    },
    async isPlacedNow(name, node) {
      const [placed, member] = [await compiled(name), directory.find(node)]
      if (member === undefined) throw new FleetError('unavailable', `node ${node} is not listed`)
      return isPlaced(placed, node, labelsOf(member))
    },
    async matches(name) {
      const [{ placement }, member] = [await compiled(name), directory.find(self)]
      return placement !== null && member !== undefined && matchesPlacement(placement, labelsOf(member))
    },
    destinationFor: async (apps, excluded) => destinationFor(await view(), apps.map(app), self, excluded),
    failoverOf: async (name, turns) => failoverOf(await view(), app(name), self, turns),
    expired: () =>
      namesOf(app => app.placement?.fromSnapshot === true && app.lease?.expiredOn !== undefined && !isStopped(app)),
    lost: () =>
      namesOf(({ moves, assignment }) => moves?.lost?.includes(self) === true && assignment?.includes(self) === false),
  }
}
