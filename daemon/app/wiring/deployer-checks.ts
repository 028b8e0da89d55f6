import {
  assertDeployersUnderstood,
  assertMayRun,
  FleetError,
  isDeployerPlan,
  open,
  openPlan,
  type Plan,
  POLICY,
  type Statement,
} from '../../../protocol/index.ts'
import type { FleetService } from '../../api/http/index.ts'
import { findImage, planRefused } from '../../rollout/index.ts'
import type { Fleetd } from '../fleetd.ts'

type Parts = Pick<Fleetd, 'trust' | 'images' | 'audit' | 'members'>

/** Refuses at submission what hosts would refuse later, when it would already hold up the group. */
export function withDeployerChecks(service: FleetService, { trust, images, audit, members }: Parts): FleetService {
  async function assertImageFits(plan: Statement<Plan>, signal: AbortSignal): Promise<void> {
    const { image, version, layer, group } = plan.body
    const { manifest, endorsement } = await findImage(images, image, signal)
    assertMayRun(trust.demand(), { manifest, endorsement, layer, group, plan })
    const actual = `${manifest.name}:${manifest.version}`
    if (version !== actual)
      throw new FleetError('refused', `the plan gives image ${actual} another name; draft it again`)
  }
  return {
    ...service,
    async submitPlan(statement, signal) {
      // The service refuses, and audits, a statement that does not open.
      const plan = attempt(() => openPlan(trust.demand(), statement))
      if (plan !== undefined && isDeployerPlan(trust.demand().policy, plan))
        await assertImageFits(plan, signal).catch(error => {
          planRefused(audit.note, statement, plan, error)
          throw error
        })
      return service.submitPlan(statement, signal)
    },
    async acceptPolicy(statement) {
      const next = attempt(() => open(POLICY, trust.demand().fleet, statement))
      if (next !== undefined) assertDeployersUnderstood(trust.demand().policy, next.body, members()?.members() ?? [])
      return service.acceptPolicy(statement)
    },
  }
}

function attempt<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}
