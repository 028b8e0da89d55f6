import { FleetError, type Manifest, type Plan, settings } from '../../../protocol/index.ts'
import type { AppState } from '../../../rollout/index.ts'

/**
 * Rejects a plan that omits a new release's `preDeploy` command. fleetctl 0.1 and 0.2 do not know that setting, so
 * their plans would start the release without its migration.
 */
export function assertKeepsPreDeploy(plan: Plan, manifest: Manifest | undefined, { history }: AppState): void {
  const release = manifest?.release
  if (release?.layer !== plan.layer || !settings.hasPreDeploy(release.run)) return
  const hasRun = [...plan.lineage, ...history.filter(({ end }) => end !== null && end.ok > 0)].some(
    ({ image }) => image === plan.image,
  )
  if (plan.preDeploy === true || plan.purpose !== undefined || plan.image === plan.previous || hasRun) return
  throw new FleetError(
    'refused',
    `cannot start the rollout: ${plan.version} has a preDeploy command, but this fleetctl is too old to include it in the plan; upgrade fleetctl`,
  )
}
