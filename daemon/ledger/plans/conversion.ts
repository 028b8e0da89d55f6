import { AGENT_LAYER, FleetError } from '../../../protocol/index.ts'
import { capabilitiesOfLedger, type LedgerValue } from '../../../rollout/index.ts'
import { hostsTooOld, type Member } from '../legacy/old-hosts.ts'

// Decides when a group's ledger can be converted from the single-rollout format to the per-app format.

const MAX_NAMED = 10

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
  if (capabilitiesOfLedger(value).perAppRollouts) return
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
