import { allGrants, type Deployer, describeGrant, secretTitle } from '../../../protocol/index.ts'
import { formatDuration } from '../../../protocol/input/duration.ts'
import type { Context } from '../../context.ts'
import { fields } from '../../output/table.ts'
import { policyDigest } from './digest.ts'

/** Formats one of a policy's deployer entries as a single line. */
export const grantText = (grant: Deployer): string => {
  const { key, ofStack, users = [] } = grant
  const secrets = [...(ofStack === undefined ? [] : [`${ofStack.stack}/*`]), ...grant.secrets.map(secretTitle)]
  const lists = Object.entries({ users, 'extra hosts for secrets': ofStack?.hosts ?? [] })
  return [
    `${key} deploys ${describeGrant(grant)}`,
    secrets.length === 0 ? 'no secrets' : `secrets ${secrets.join(', ')}`,
    ...lists.flatMap(([what, list]) => (list.length === 0 ? [] : `${what} ${list.join(', ')}`)),
  ].join('; ')
}

export const reclaimText = (afterMs: number | undefined): string =>
  `failed hosts are ${afterMs === undefined ? 'not reclaimed' : `reclaimed after ${formatDuration(afterMs)}`}`

export async function policyShow(context: Context, { yaml }: { readonly yaml?: true }): Promise<void> {
  if (yaml === true) return (await import('./file.ts')).policyShowYaml(context)
  const view = await context.client.call('GET /v1/policy')
  const { policy, fleet } = view
  context.show(view, () =>
    fields(context, [
      ['fleet', fleet],
      [
        'policy',
        `version ${policy.version}; a change must be signed by ${policy.threshold} of ${policy.operators.length} operators`,
      ],
      ['digest', policyDigest(view)],
      ...policy.operators.map(key => ['operator', key] as const),
      ...policy.publishers.map(key => ['publisher', key] as const),
      ...allGrants(policy).map(grant => ['deployer', grantText(grant)] as const),
      ...(policy.pushes === 'publishers'
        ? [['pushes', 'only publisher hosts accept pushes to their built-in registry'] as const]
        : []),
      ...(policy.signedOrders === true
        ? [['orders', 'voters accept only signed orders (rollout commands such as abort and undo)'] as const]
        : []),
      ...Object.entries(policy.groups).map(([name, group]) => {
        const budget =
          group.maxUnavailable === undefined ? 'max-unavailable set per plan' : `at most ${group.maxUnavailable} down`
        const reclaim = group.reclaimAfter === undefined ? '' : `${reclaimText(group.reclaimAfter)}; `
        return [
          `group ${name}`,
          `${budget}; ${group.protected === true ? 'protected; ' : ''}${reclaim}first voters ${group.genesisVoters.join(' ')}`,
        ] as const
      }),
    ]),
  )
}
