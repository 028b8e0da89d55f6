import type { MemberSnapshot } from '../../../membership/index.ts'
import { AGENT_LAYER, capabilitiesOf, FleetError, isReachable } from '../../../protocol/index.ts'
import { isFenced, isPerApp, type LedgerValue } from '../../../rollout/index.ts'

// Decides when a group's ledger can be converted from the format of fleetd 0.1 and 0.2 to the per-app format.

const MAX_NAMED = 10

type Member = Pick<MemberSnapshot, 'id' | 'name' | 'group' | 'features' | 'layers'> & { readonly status: string }

/**
 * Names the hosts that use this ledger but cannot read the per-app format. Checks the group's members and voters, and
 * also every other live member, since an operator may deploy to the group through any of them.
 */
export function hostsTooOld(value: LedgerValue, members: readonly Member[]): string[] {
  const needsLedger = ({ id, group, status }: Member): boolean =>
    value.voters.includes(id) ||
    (!isFenced(value, id) && (isReachable({ status }) || (group === value.group && status !== 'left')))
  const unlisted = value.voters.filter(voter => !members.some(({ id }) => id === voter))
  return [
    ...members
      .filter(member => !capabilitiesOf(member).readsPerAppLedger && needsLedger(member))
      .map(({ name }) => name),
    ...unlisted,
  ]
}

/**
 * Whether any permit might be for a whole-host update. Such a permit cannot be converted to the per-app format, because
 * the old format does not record which apps the update takes down.
 */
export const mayBeReplacingSystem = (
  { permits }: LedgerValue,
  members: readonly Pick<Member, 'id' | 'layers'>[],
): boolean =>
  permits
    .filter(({ kind }) => kind === 'replace' || kind === 'revert')
    .some(({ node }) => members.find(({ id }) => id === node)?.layers.some(({ wholeHost }) => wholeHost) ?? true)

/**
 * Whether a plan may convert the ledger to the per-app format. A plan that upgrades fleetd must not, so that the
 * upgrade can be rolled back.
 */
export const mayConvert = (value: LedgerValue, layer: string, members: readonly Member[]): boolean =>
  layer !== AGENT_LAYER && hostsTooOld(value, members).length === 0 && !mayBeReplacingSystem(value, members)

/** Throws unless the ledger is in the per-app format, or the next plan can convert it to that format. */
export function assertPerApp(feature: string, value: LedgerValue, members: readonly Member[]): void {
  if (isPerApp(value)) return
  const old = hostsTooOld(value, members)
  if (old.length > 0)
    throw new FleetError(
      'refused',
      `${feature} needs a newer fleetd on ${old.slice(0, MAX_NAMED).join(', ')}${old.length > MAX_NAMED ? ' and others' : ''}; upgrade those hosts first`,
    )
  if (mayBeReplacingSystem(value, members))
    throw new FleetError(
      'conflict',
      `${feature} needs a newer ledger format, but the group's ledger cannot be converted until an outstanding permit is released; see "fleetctl ledger show ${value.group}", and write off any permit holder that is permanently gone`,
    )
}
