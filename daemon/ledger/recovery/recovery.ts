import { isDeepStrictEqual } from 'node:util'
import {
  FleetError,
  LIMITS,
  NO_NODE,
  openRecovery,
  openStoredRecovery,
  type Recovery,
  type RecoveryDraft,
  type Statement,
} from '../../../protocol/index.ts'
import { dropsPlacement, findRecoveryDefect, isNewer, type LedgerValue, recovered } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import type { Plans } from '../plans/plans.ts'
import type { VoterSurvey } from '../reconfiguration/survey.ts'
import { assertLost, recoveryOf } from './draft.ts'
import { createMemberCensus, mayBeOut, unreachedPeers } from './members.ts'

/** Lets operators restart a ledger that has permanently lost a majority of its voters. */
export interface Recoveries {
  /** Drafts the statement that operators sign to restart the ledger. Throws `refused` if most voters still answer. */
  draft(group: string, signal: AbortSignal): Promise<RecoveryDraft>
  /**
   * Throws `refused` if a majority of the voters still answers, since the ledger then needs no recovery. Signing the
   * recovery that is already in force again is allowed.
   */
  assertNeeded(recovery: Recovery, signal: AbortSignal): Promise<void>
  /**
   * Applies a verified recovery that the caller has already stored. A new recovery is also written to the audit log.
   */
  accept(recovery: Statement<Recovery>): void
  /** Lists the active recoveries that no current operator has signed. Newly joined hosts reject such recoveries. */
  orphaned(): Statement<Recovery>[]
}

interface InForce {
  /** The signed copies of this recovery. Operators may sign the same recovery more than once. */
  readonly copies: Statement<Recovery>[]
  /** The ledger value that was cached when the recovery arrived. */
  readonly before: LedgerValue | undefined
}

export function createRecoveries(node: NodeContext, groups: LedgerTable, plans: Plans): Recoveries {
  const { trust, directory, documents, audit, now, random, log } = node
  const startedAt = now()
  const census = createMemberCensus(node)
  const inForce = new Map<string, InForce>()
  const survey = async (group: string, signal: AbortSignal): Promise<VoterSurvey> => {
    const { quorum, news } = groups.of(group)
    await groups.of(group).followHandovers()
    return quorum.survey(await news.gather(signal), signal)
  }
  const isInForce = (body: Recovery): boolean => isDeepStrictEqual(inForce.get(body.group)?.copies[0]?.body, body)

  /**
   * Checks the recovery order in force against what this node knew of the ledger before, and returns any conflict.
   * Returns undefined once the recovered ledger has committed a newer value.
   */
  function dispute(group: string, stored: LedgerValue | undefined) {
    const { copies, before } = inForce.get(group) ?? {}
    const recovery = copies?.[0]?.body
    if (recovery === undefined || [stored, groups.known(group)].some(each => each && isNewer(each, recovery))) return
    const known = stored !== undefined && (before === undefined || isNewer(stored, before)) ? stored : before
    const reason = findRecoveryDefect(recovery, known, mayBeOut(directory.all(), group))
    return reason === undefined ? undefined : { reason, known }
  }

  function accept(statement: Statement<Recovery>, fromDisk = false): void {
    const { id, body, signers } = statement
    const { group } = body
    if (isInForce(body)) inForce.get(group)!.copies.push(statement)
    const { view } = groups.of(group)
    const before = view.value
    const isNew = !fromDisk && body.at >= startedAt - LIMITS.clockSkew
    if (!view.acceptRecovery(body, { isNew, findDefect: stored => dispute(group, stored)?.reason })) return
    inForce.set(group, { copies: [statement], before })
    const defect = before && dispute(group, undefined)?.reason
    if (defect !== undefined)
      log.warn({ group }, `this node disputes the recovery of the ledger of group ${group}: the recovery ${defect}`)
    const lost = body.lost.filter(voter => voter !== NO_NODE).length
    audit.note({
      kind: 'recovery',
      subject: group,
      by: signers.join(' '),
      text: `the ledger of group ${group} was recovered${lost === 0 ? '' : ` by removing ${lost} lost voters`}: ${body.reason}`,
      detail: { recovery: id, epoch: `${body.epoch}` },
    })
  }
  documents.subscribe('recovery', (statement, fromDisk) =>
    accept((fromDisk ? openStoredRecovery : openRecovery)(trust.demand(), statement), fromDisk),
  )

  return {
    async draft(group, signal) {
      const [found, listed] = await Promise.all([survey(group, signal), census(group, signal)])
      return recoveryOf(found, {
        plans,
        random,
        all: directory.all(),
        mayBeOut: listed,
        now: now(),
        unreached: await unreachedPeers(node),
        disputed: dispute(group, found.stored)?.known,
      })
    },
    async assertNeeded(recovery, signal) {
      if (isInForce(recovery)) return
      const found = await survey(recovery.group, signal)
      assertLost(found)
      if (dropsPlacement(recovered(recovery), found.newest))
        throw new FleetError(
          'refused',
          "the signed recovery omits the apps' placement rules; sign it again with an up-to-date fleetctl",
        )
    },
    accept,
    orphaned() {
      const { operators } = trust.demand().policy
      return [...inForce.values()]
        .filter(({ copies }) => !copies.some(({ signers }) => signers.some(key => operators.includes(key))))
        .map(({ copies }) => copies[0]!)
    },
  }
}
