import { type AppView, type Digest, isStop, isUndeployment, type Manifest, type Plan } from '../../../protocol/index.ts'
import { type AppState, completed, type PlanLookup } from '../../../rollout/index.ts'

/** The release that ran before a plan, whether or not the app was stopped in between. */
function ranBefore({ previous, lineage }: Plan): Digest | null {
  const wasStopped = lineage.some(({ image, version }) => image === previous && isStop(version))
  return wasStopped ? (lineage.findLast(({ version }) => !isStop(version))?.image ?? null) : previous
}

/** Says which stack an app belongs to, and how its release last changed. `manifest` is that of the app's target. */
export function stackOf(app: AppState, manifest: Manifest | undefined, plans: PlanLookup): AppView['stack'] {
  const planned = app.history.flatMap(({ plan }) => plans(plan)?.body.stack?.name ?? []).at(-1)
  const hasRelease = manifest !== undefined && manifest.release?.undeploy === undefined
  const name = app.waitsFor === undefined && hasRelease ? manifest.release?.run.stack : planned
  if (typeof name !== 'string') return undefined
  const done = completed(app).flatMap(({ plan }) => plans(plan)?.body ?? [])
  const dependsOn = done.flatMap(({ stack }) => stack?.dependsOn ?? []).at(-1)
  const last = done.findLast(plan => !isStop(plan.version) && plan.image !== ranBefore(plan))
  if (last === undefined) return { name, ...(dependsOn && { dependsOn }) }
  const [{ generation, stack, lineage }, previous] = [last, ranBefore(last)]
  const version = [...app.history, ...lineage].find(({ image }) => image === previous)?.version ?? null
  const first = stack?.first ?? generation
  const generations = (positions: readonly number[] = []): number[] => positions.map(position => first + position)
  return {
    name,
    ...(dependsOn && { dependsOn }),
    lastChange: {
      generation,
      deploy: first,
      after: { healthy: generations(stack?.after.healthy), started: generations(stack?.after.started) },
      previous: previous === null || isUndeployment(version) ? null : { digest: previous, version },
    },
  }
}
