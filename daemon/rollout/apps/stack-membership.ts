import { type AppView, isUndeployment, type Manifest } from '../../../protocol/index.ts'
import { type AppState, completed, type PlanLookup } from '../../../rollout/index.ts'

/** Says which stack an app belongs to, and how its release last changed. `manifest` is that of the app's target. */
export function stackOf(app: AppState, manifest: Manifest | undefined, plans: PlanLookup): AppView['stack'] {
  const planned = app.history.flatMap(({ plan }) => plans(plan)?.body.stack?.name ?? []).at(-1)
  const hasRelease = manifest !== undefined && manifest.release?.undeploy === undefined
  const name = app.waitsFor === undefined && hasRelease ? manifest.release?.run.stack : planned
  if (typeof name !== 'string') return undefined
  const last = completed(app)
    .flatMap(({ plan }) => plans(plan)?.body ?? [])
    .findLast(({ image, previous }) => image !== previous)
  if (last === undefined) return { name }
  const { generation, previous, stack, lineage } = last
  const version = [...app.history, ...lineage].find(({ image }) => image === previous)?.version ?? null
  const first = stack?.first ?? generation
  const generations = (positions: readonly number[] = []): number[] => positions.map(position => first + position)
  return {
    name,
    lastChange: {
      generation,
      deploy: first,
      after: { healthy: generations(stack?.after.healthy), started: generations(stack?.after.started) },
      previous: previous === null || isUndeployment(version) ? null : { digest: previous, version },
    },
  }
}
