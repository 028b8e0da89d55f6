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
 * Decides whether this node needs an upgrade, given a document whose format is too new to read. Returns undefined if
 * the document does not affect the node, or if its signers lack authority, because any member can sign unreadable data.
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
 * Returns a function that publishes, in this node's record, the reason why the node needs an upgrade. `doctor` and
 * `explain` show the reason. The first reason is kept, unless a later one concerns a policy. Nothing is saved to disk,
 * because after a restart peers offer the unsupported documents again.
 */
export function createUpgradeReporter(
  publish: (need: NeedsUpgrade) => void,
  log: Logger,
): (need: NeedsUpgrade) => void {
  let reported: NeedsUpgrade | undefined
  return need => {
    if (reported !== undefined && (reported.kind === 'policy' || need.kind !== 'policy')) return
    reported = need
    // Defer publishing, because this runs inside a step of the membership state machine, which is not reentrant.
    queueMicrotask(() => {
      try {
        publish(need)
      } catch (error) {
        log.warn({ err: error }, `failed to tell other members that this node ${need.reason}`)
      }
    })
  }
}
