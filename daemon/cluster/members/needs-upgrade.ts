import type { Logger } from 'pino'
import {
  type Authority,
  covers,
  decodeDocument,
  grantsOf,
  MAX_UPGRADE_REASON,
  type NeedsUpgrade,
  type NeedsUpgradeError,
  valueAt,
} from '../../../protocol/index.ts'

/**
 * Why a document that this release cannot read holds this node back. Undefined if it does not, or if its signers have no
 * authority: any member can sign something unreadable.
 */
export function upgradeNeededFor(
  { policy }: Authority,
  ownGroup: string,
  document: Uint8Array,
  { statement, unknown }: NeedsUpgradeError,
): NeedsUpgrade | undefined {
  if (statement === undefined) return undefined
  const { kind } = decodeDocument(document)
  const { signers, body } = statement
  const operators = signers.filter(key => policy.operators.includes(key)).length
  const numberIn = (field: string): number | undefined => {
    const value = valueAt(body, [field])
    return typeof value === 'number' ? value : undefined
  }
  const refused = (what: string): NeedsUpgrade => ({
    kind,
    reason: `refused ${what}, which uses ${unknown}`.slice(0, MAX_UPGRADE_REASON),
  })
  if (kind === 'policy') {
    const isNext = operators >= policy.threshold && numberIn('version') === policy.version + 1
    return isNext ? refused(`policy ${policy.version + 1}`) : undefined
  }
  if ((valueAt(body, ['group']) ?? ownGroup) !== ownGroup) return undefined
  if (kind !== 'plan') return operators > 0 ? refused(`an operator's ${kind} document`) : undefined
  const isAuthorized =
    operators >= policy.threshold || grantsOf(policy, signers).some(grant => covers(grant, { group: ownGroup }))
  return isAuthorized ? refused(`plan ${numberIn('generation') ?? '?'} of its group`) : undefined
}

/**
 * Returns a function that puts the first need into this node's record, for `doctor` and `explain` on any member. Only a
 * refused policy replaces it. Peers offer refused documents again after a restart, so nothing is stored.
 */
export function createUpgradeReporter(
  publish: (need: NeedsUpgrade) => void,
  log: Logger,
): (need: NeedsUpgrade) => void {
  let reported: NeedsUpgrade | undefined
  return need => {
    if (reported !== undefined && (reported.kind === 'policy' || need.kind !== 'policy')) return
    reported = need
    // Documents are checked inside a step of the membership machine, which must end before the next begins.
    queueMicrotask(() => {
      try {
        publish(need)
      } catch (error) {
        log.warn({ err: error }, `failed to tell other members that this node ${need.reason}`)
      }
    })
  }
}
