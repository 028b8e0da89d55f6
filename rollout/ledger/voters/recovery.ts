import {
  check,
  decode,
  ERA,
  encode,
  eraOf,
  FleetError,
  LIMITS,
  type Millis,
  NO_NODE,
  type NodeId,
  type Recovery,
} from '../../../protocol/index.ts'
import { archived, isGone, MAX_APP_HISTORY, trimmed } from '../apps/history.ts'
import { withoutOldRuns } from '../apps/jobs.ts'
import { held } from '../apps/target.ts'
import { capabilitiesOfLedger } from '../formats.ts'
import { isDenied, isWrittenOff, packOverflow, unpackOverflow, withWrittenOff } from '../rules/exclusions.ts'
import { isOver } from '../rules/stages.ts'
import { genesis, type SingleRolloutValue } from '../single-rollout/value.ts'
import { appsOf, asAppLedger, targetsOf } from '../state/read.ts'
import type { AppLedger, LedgerValue, Permit } from '../state/value.ts'
import { appsSchema } from '../state/value-schema.ts'

/**
 * How far a ledger recovery advances the permit token and plan generation counters. The gap avoids reusing numbers that
 * only the lost voters knew about.
 */
const SAFETY_GAP = { tokens: 1_000_000, generations: 100 }
/** The size limit for the encoded apps in a recovery. Their histories are trimmed to fit. */
const APPS_BYTES = 96 * 1024
/**
 * A recovery jumps ahead by a random number of eras, with this many choices. Competing recoveries thus land in
 * different eras. A host enters an era only with its signed recovery, so it cannot slip from one recovered ledger to
 * the other.
 */
const ERA_CHOICES = 10_000
/**
 * The upper bound of the random number `chance`. That number picks a recovered ledger's era and its epoch within the
 * era, which breaks a tie if two recoveries pick the same era.
 */
export const RECOVERY_CHANCES = ERA_CHOICES * 100_000

/**
 * Returns the first value of a recovered ledger. The value depends only on the signed statement, and voters of every
 * version must compute it identically, so do not change the `reason` text.
 *
 * The lost voters' last grants may be unknown, so every member that might be out of service starts with a permit. No
 * new permit is granted until enough of those permits are released to get under the budget.
 */
export function recovered(recovery: Recovery): LedgerValue {
  const { group, epoch, voters, members, version, generation, nextToken, targets, denied, fenced, at, reason } =
    recovery
  const permit = ({ node, zone }: Recovery['members'][number], index: number): Permit => ({
    token: nextToken + index,
    node,
    zone,
    kind: 'recover',
    generation,
    since: at,
  })
  const value: SingleRolloutValue = {
    ...genesis(group, voters),
    epoch,
    version,
    generation,
    phase: 'aborted',
    reason,
    targets,
    denied,
    fenced,
    progressAt: at,
    ...unpackOverflow(recovery),
    nextToken: nextToken + members.length,
    permits: members.map(permit),
  }
  return recovery.apps === undefined ? value : { ...asAppLedger(value), ...unpackApps(recovery.apps) }
}

/**
 * Encodes the apps as base64 for a recovery's JSON draft, after ending their rollouts and trimming their histories to
 * the size limit. The apps' targets may be out of date, so hosts keep their current images until the next plan.
 */
function packApps({ apps, removed, readmitted }: AppLedger, generation: number, now: Millis): string {
  const ended = apps.map(app => {
    const hold = app.target && {
      generation,
      image: app.terms?.image ?? app.target.image,
      reversible: app.terms?.reversible ?? true,
    }
    const target = hold === null || isGone(app) ? app.target : held(app.target, 'recovered', hold)
    const phase = isOver(app.phase) ? app.phase : 'aborted'
    return archived({ ...withoutOldRuns(app), phase, target, jobsAfter: now + LIMITS.clockSkew })
  })
  for (let kept = MAX_APP_HISTORY; ; kept >>= 1) {
    const bytes = encode({
      apps: ended.map(app => ({ ...app, history: trimmed(app.history, kept).slice(-kept) })),
      removed,
      ...(readmitted && { readmitted }),
    })
    if (bytes.byteLength <= APPS_BYTES || kept === 1) return Buffer.from(bytes).toString('base64')
  }
}

function unpackApps(packed: string): Pick<AppLedger, 'apps' | 'removed' | 'readmitted'> {
  const parsed = check(appsSchema, decode(Buffer.from(packed, 'base64'), LIMITS.recovery))
  if (parsed.success) return parsed.data
  throw new FleetError(
    'corrupt',
    'cannot read the app list in the ledger recovery request; if a newer fleetd created the request, upgrade this daemon',
  )
}

/**
 * Drafts a recovery for an operator to sign. `base` is the newest value that a surviving node knows, and `planned` the
 * highest generation of any known plan.
 */
export function draftRecovery(
  base: LedgerValue,
  found: Pick<Recovery, 'voters' | 'lost' | 'members'> & { planned: number; now: Millis; chance: number },
): Recovery {
  // Advance by at least two eras, to avoid colliding with a recovery by fleetd 0.1, which always advances by one.
  const eras = 2 + (found.chance % ERA_CHOICES)
  const lost = found.lost.length === 0 ? [NO_NODE] : [...found.lost]
  const generation = Math.max(base.generation, found.planned) + SAFETY_GAP.generations
  const excluded = withWrittenOff(base, lost)
  return {
    group: base.group,
    epoch: (eraOf(base.epoch) + eras) * ERA + Math.floor(found.chance / ERA_CHOICES),
    voters: [...found.voters],
    lost,
    members: found.members.filter(({ node }) => !isWrittenOff(excluded, node)),
    version: base.version + 1,
    generation,
    nextToken: base.nextToken + eras * SAFETY_GAP.tokens,
    targets: targetsOf(base),
    ...(capabilitiesOfLedger(base).perAppRollouts ? { apps: packApps(asAppLedger(base), generation, found.now) } : {}),
    denied: [...base.denied],
    fenced: [...excluded.fenced],
    ...packOverflow(excluded),
    at: found.now,
    reason: '',
  }
}

/**
 * Checks a recovery against an earlier ledger value and the members that may be out of service, and returns the first
 * defect found. The signature is not enough, because the operator signed the draft of a single daemon, which may have
 * been out of date or compromised.
 */
export function findRecoveryDefect(
  recovery: Recovery,
  known: LedgerValue | undefined,
  mayBeOut: readonly { readonly node: NodeId }[],
): string | undefined {
  const first = recovered(recovery)
  const counted = new Set(recovery.members.map(({ node }) => node))
  const omitted = mayBeOut.find(({ node }) => !counted.has(node) && !isWrittenOff(first, node))
  if (omitted !== undefined) return `omits the member ${omitted.node}`
  if (known === undefined) return undefined
  if (recovery.nextToken < known.nextToken || recovery.generation < known.generation)
    return 'would reuse permit tokens or generation numbers'
  if (dropsPlacement(first, known)) return "drops the apps' placement"
  const image = known.denied.find(each => !isDenied(first, each))
  if (image) return `drops image ${image.slice(0, 12)} from the list of failed images`
  const node = known.fenced.find(each => !isWrittenOff(first, each))
  return node ? `would undo "fleetctl node write-off" for node ${node}` : undefined
}

/**
 * Whether a recovery omits the apps' placement, as recoveries from an older fleetctl do. Applying such a recovery would
 * make every host run every app.
 */
export const dropsPlacement = (first: LedgerValue, known: LedgerValue): boolean =>
  !capabilitiesOfLedger(first).perAppRollouts && appsOf(known).some(({ placement }) => placement !== null)
