import { isDeepStrictEqual } from 'node:util'
import {
  type Authority,
  allGrants,
  FleetError,
  genesisVotersOf,
  isProtected,
  mayHaveDroppedDeployers,
  type Policy,
  type PublicKey,
  policySchema,
  reclaimAfterOf,
} from '../../../protocol/index.ts'
import { checked } from '../../input/checked.ts'
import { plural } from '../../output/text.ts'
import type { PolicyFile } from './file.ts'
import { grantText, reclaimText } from './show.ts'
import { unknownSettings, withUnknownFields } from './unknown-fields.ts'

/** Builds the next policy from a file. Throws `bad-input` or `refused` if daemons would reject the policy. */
export function nextPolicy(authority: Authority, file: PolicyFile): Policy {
  const { groups, pushes, signedOrders, deployers: listed, stackDeployers: forStacks, ...wanted } = file
  const { chain, policy } = authority
  // Keep the current deployers if the file has no `deployers` section, as in older files. An empty `deployers:` removes
  // all deployers.
  const deployers = (listed === undefined ? policy.deployers : listed) ?? []
  const stackDeployers = (forStacks === undefined ? policy.stackDeployers : forStacks) ?? []
  if (wanted.threshold > wanted.operators.length)
    throw new FleetError(
      'bad-input',
      `threshold: ${wanted.threshold} signatures are required, but the policy has only ${plural(wanted.operators.length, 'operator')}`,
    )
  for (const field of ['operators', 'publishers'] as const)
    if (new Set(wanted[field]).size < wanted[field].length)
      throw new FleetError('bad-input', `${field}: the same key is listed twice`)
  const next = checked(policySchema, {
    ...wanted,
    version: policy.version + 1,
    previous: chain.at(-1)!.id,
    nonce: policy.nonce,
    ...(deployers.length === 0 ? {} : { deployers }),
    ...(stackDeployers.length === 0 ? {} : { stackDeployers }),
    // Omit the default, so that an unchanged file does not count as a policy change.
    ...(pushes === 'publishers' || policy.pushes !== undefined ? { pushes: pushes ?? 'members' } : {}),
    // Once `signedOrders` has been set, always include it. An explicit `false` tells daemons that it was disabled on
    // purpose, not dropped by accident.
    ...(signedOrders === true || policy.signedOrders !== undefined
      ? { signedOrders: signedOrders ?? policy.signedOrders }
      : {}),
    groups: Object.fromEntries(
      Object.entries(groups).map(([name, group]) => [name, { ...group, genesisVoters: firstVoters(name, group) }]),
    ),
  })
  // A missing `deployers` field could look as if fleetctl 0.1 had dropped it. In that case, write an empty list to tell
  // daemons that the deployers were removed on purpose.
  return withUnknownFields(policy, mayHaveDroppedDeployers(policy, next) ? { ...next, deployers } : next)

  function firstVoters(name: string, { genesisVoters: wanted }: PolicyFile['groups'][string]): readonly string[] {
    const existing = genesisVotersOf(authority, name)
    if (existing === undefined && wanted === undefined)
      throw new FleetError(
        'bad-input',
        `groups.${name}: no policy defines this group's initial voters yet; add genesisVoters`,
      )
    if (existing !== undefined && wanted !== undefined && !isDeepStrictEqual(existing, wanted))
      throw new FleetError(
        'refused',
        `groups.${name}: this group's initial voters were set by an earlier policy and cannot be changed; remove genesisVoters`,
      )
    return wanted ?? existing!
  }
}

/** Describes each difference between two policies. */
export function changes(before: Policy, after: Policy): string[] {
  return [
    ...keys('operator', before.operators, after.operators),
    ...(before.threshold === after.threshold
      ? []
      : [
          `threshold: ${after.threshold} (was ${before.threshold}); this many operators must sign each plan or policy change`,
        ]),
    ...keys('publisher', before.publishers, after.publishers),
    ...keys('deployer', grantsIn(before), grantsIn(after)),
    ...((before.pushes ?? 'members') === (after.pushes ?? 'members')
      ? []
      : [
          `${after.pushes === 'publishers' ? 'only publisher hosts' : 'all members'} accept pushes to their built-in registry`,
        ]),
    ...((before.signedOrders ?? false) === (after.signedOrders ?? false)
      ? []
      : [
          `voters ${after.signedOrders === true ? 'refuse' : 'accept'} unsigned rollout commands (such as abort and undo) from fleetd 0.1`,
        ]),
    ...[...new Set([...Object.keys(before.groups), ...Object.keys(after.groups)])].flatMap(name => {
      const [was, is] = [before.groups[name], after.groups[name]]
      // Compare the effective settings, because a group without its own entry inherits the settings of the group `*`.
      const reclaimAfter = reclaimAfterOf(after, name)
      const needsConsent = isProtected(after, name)
      return [
        ...(is === undefined ? [`group ${name} no longer has its own disruption budget`] : []),
        ...(is === undefined || (was !== undefined && was.maxUnavailable === is.maxUnavailable)
          ? []
          : [`group ${name}: ${budget(is)}${was === undefined ? '' : ` instead of ${budget(was)}`}`]),
        ...(reclaimAfterOf(before, name) === reclaimAfter ? [] : [`group ${name}: ${reclaimText(reclaimAfter)}`]),
        ...(isProtected(before, name) === needsConsent
          ? []
          : [
              `group ${name}: hosts are updated ${needsConsent ? 'only with the consent of an operator' : 'without consent'}`,
            ]),
      ]
    }),
    ...keys('setting from a newer fleetd version,', unknownSettings(before), unknownSettings(after)),
  ]
}

const budget = ({ maxUnavailable }: Policy['groups'][string]): string =>
  maxUnavailable === undefined ? 'max-unavailable set per plan' : `at most ${maxUnavailable} down at once`

const grantsIn = (policy: Policy): string[] => allGrants(policy).map(grantText)

const keys = (what: string, before: readonly string[], after: readonly string[]): string[] => [
  ...after.filter(key => !before.includes(key)).map(key => `+ ${what} ${key}`),
  ...before.filter(key => !after.includes(key)).map(key => `- ${what} ${key}`),
]

/** Warnings about a policy change that is valid but risky, shown before it is signed. */
export function policyWarnings(before: Policy, after: Policy, own: PublicKey | undefined): string[] {
  const found: string[] = []
  if (own !== undefined && before.operators.includes(own) && !after.operators.includes(own))
    found.push('your own key will no longer be an operator key')
  if (after.operators.length > 1 && after.threshold === after.operators.length)
    found.push(
      `all ${after.operators.length} operators must sign every change, so losing one key blocks all further rollouts and policy changes`,
    )
  if (before.operators.some(key => !after.operators.includes(key)))
    found.push(
      "a removed operator's invites stop working, and rollouts in progress need the signatures of the remaining operators",
    )
  if (before.publishers.some(key => !after.publishers.includes(key)))
    found.push('images signed only by a removed publisher are no longer trusted')
  const groups = Object.keys({ ...before.groups, ...after.groups })
  if (groups.some(name => reclaimAfterOf(before, name) === undefined && reclaimAfterOf(after, name) !== undefined))
    found.push(
      'a network partition that lasts longer than "reclaimAfter" can leave more hosts down than the budget allows',
    )
  const deployers = allGrants(after).map(({ key }) => key)
  if (allGrants(before).some(({ key }) => !deployers.includes(key)))
    found.push(
      "a removed deployer's releases keep running and its rollouts continue; if its key leaked, abort those rollouts and deploy again",
    )
  if (deployers.some(key => after.publishers.includes(key) || after.operators.includes(key)))
    found.push(
      'a deployer key is also an operator or publisher key, so it is not limited to the apps and secrets granted to it',
    )
  return found
}
