import type { STACK_ROUTES } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { selectorOf } from '../../rollout/apps/index.ts'
import { requirementsOf, stackViewsOf } from '../../rollout/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { assertDeployerMayRun } from './deployer-checks.ts'
import { memberFinder } from './member-finder.ts'

/** A submission does not end with its caller: once the plans have arrived, the deploy is the daemons' job. */
const SUBMIT_TIMEOUT_MS = 60_000

export function stackHandlers({ cluster, images, rollouts: deps }: ServerDeps): Handlers<keyof typeof STACK_ROUTES> {
  const { groups, rollouts, appPeers } = deps
  const { list } = memberFinder(cluster)
  return {
    async 'POST /v1/stacks/:group/placement'({ params, body }, signal) {
      const apps = await Promise.all(
        body.apps.map(async ({ layer, kind, release, placement }) => ({
          layer,
          placement,
          release: { selects: await selectorOf(release), ...requirementsOf(kind, release) },
        })),
      )
      const assignments = await rollouts.placeStack(params.group, apps, body.allowDataLoss && 'true', signal)
      return { apps: [...assignments].map(([app, assignment]) => ({ app, assignment })) }
    },
    async 'POST /v1/stacks'({ body: { plans } }) {
      const signal = timeLimit(SUBMIT_TIMEOUT_MS)
      const services = { members: list, ledger: groups.known, manifest: appPeers.manifest }
      for (const plan of plans) await assertDeployerMayRun(cluster, images.images, services, plan, signal)
      return rollouts.submitStack(plans, signal)
    },
    async 'GET /v1/stacks/:group'({ params: { group } }, signal) {
      const value = groups.known(group) ?? (await groups.read(group, signal))
      return { deploys: value === null ? [] : stackViewsOf(value) }
    },
  }
}
