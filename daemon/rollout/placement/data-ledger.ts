import type { Digest, Manifest } from '../../../protocol/index.ts'
import {
  type AppState,
  activePhase,
  appState,
  isForward,
  matchesPlacement,
  placedHosts,
  placementAfter,
} from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { DataLedger } from '../../data/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'

/** Answers from the ledger of this host's group. */
export function createDataLedger(
  { labels, directory }: NodeContext,
  ledger: Pick<Ledger, 'known' | 'read' | 'plans'>,
  manifest: (image: Digest, signal: AbortSignal) => Promise<Manifest | undefined>,
): DataLedger {
  const plans = ledger.plans.get
  const stateOf = (app: string): AppState | undefined => {
    const value = ledger.known(labels().group)
    return value && appState(value, app, plans)
  }
  const activePlan = (app: AppState | undefined): ReturnType<typeof plans> =>
    app !== undefined && isForward(activePhase(app)) ? plans(app.plan!) : undefined
  return {
    async activePlan(app, generation, signal) {
      if ((stateOf(app)?.generation ?? 0) < generation) await ledger.read(labels().group, signal)
      const plan = activePlan(stateOf(app))
      return plan?.body.generation === generation ? plan : undefined
    },
    async hasBegun(app, signal) {
      const value = await ledger.read(labels().group, signal)
      return (
        value !== null &&
        appState(value, app, plans).permits.some(permit => permit.kind === 'replace' && (permit.app ?? app) === app)
      )
    },
    async isPlaced(name, node, orHasData) {
      const [value, app] = [ledger.known(labels().group), stateOf(name)]
      const plan = activePlan(app)?.body
      if (value === undefined || app === undefined || directory.find(node)?.group !== value.group) return false
      if (app.moves?.current?.isFailover && app.moves.current.to === node) {
        await compileSelectors([app.placement?.tags ?? []])
        return app.placement !== null && matchesPlacement(app.placement, labelsOf(directory.find(node)!))
      }
      if (orHasData && app.data?.hosts.some(host => host.node === node)) return true
      const placements = [...(app.target === null ? [] : [app]), ...(plan ? [placementAfter(app, plan)] : [])]
      await compileSelectors(placements.map(({ placement }) => placement?.tags ?? []))
      return placements.some(placed =>
        placedHosts({ value, members: directory.all(), labelsOf }, placed).isPlaced(node),
      )
    },
    async target(name, signal) {
      const app = stateOf(name)
      const image = app?.target?.image ?? activePlan(app)?.body.image
      return image && manifest(image, signal)
    },
  }
}
