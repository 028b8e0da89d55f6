import pLimit from 'p-limit'
import { type GroupVoters, genesisVotersOf, isReachable, type NodeId } from '../../../protocol/index.ts'
import { majorityOf } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { LedgerTable } from '../group-ledgers.ts'
import type { HostLedger } from '../local/local.ts'
import {
  decidingVoters,
  hasMajorityWithDisks,
  isLost,
  lostVoters,
  type VoterSurvey,
} from '../reconfiguration/survey.ts'
import { unreachedPeers } from '../recovery/members.ts'
import { mayBePartitioned } from '../recovery/partition.ts'
import type { Recoveries } from '../recovery/recovery.ts'

/**
 * The timeout for each step of building a voter report, such as the quorum read or querying the members. All steps,
 * plus asking each voter for its state, must fit within fleetctl's 10 s request timeout.
 */
const STEP_TIMEOUT_MS = 2_000
const MAX_CONCURRENT_GROUPS = 32

export interface VoterQuery {
  /** Defaults to every group that has members. */
  readonly group?: string | undefined
  /** Omits the groups that have a quorum, which avoids waiting for their unresponsive voters. */
  readonly onlyLost: boolean
}

/** Asks each voter whether it can vote. */
export type VoterReport = (query: VoterQuery, signal: AbortSignal) => Promise<GroupVoters[]>

export function createVoterReport(
  context: NodeContext,
  groups: LedgerTable,
  recoveries: Recoveries,
  host: HostLedger,
): VoterReport {
  const { directory, trust, labels } = context
  const nameOf = (node: NodeId): string => directory.find(node)?.name ?? node

  /**
   * Whether this host is an intermittent device that cannot reach any always-on neighbour. The neighbours are probed,
   * because a connection can still look open after the network has gone down.
   */
  async function isDeviceAlone(group: string, signal: AbortSignal): Promise<boolean> {
    if (labels().class !== 'intermittent') return false
    const { quorum } = groups.of(group)
    const steady = (directory.members()?.links() ?? []).filter(peer => directory.find(peer)?.class !== 'intermittent')
    return Promise.any(steady.map(peer => quorum.probe(peer, timeLimit(STEP_TIMEOUT_MS, signal)))).then(
      () => false,
      () => true,
    )
  }

  /**
   * Whether all other voters are unreachable. Ignores voters that have left the fleet, because their silence does not
   * show that this host is offline.
   */
  function areOutOfReach(survey: VoterSurvey): boolean {
    const others = decidingVoters(survey).filter(
      node => node !== context.network.self && directory.find(node)?.status !== 'left',
    )
    return others.length > 0 && others.every(node => lostVoters(survey).includes(node))
  }

  const isQuorumRevoked = (voters: readonly NodeId[]): boolean =>
    voters.filter(node => !trust.demand().revoked.has(node)).length < majorityOf(voters.length)

  async function reportOn(group: string, onlyLost: boolean, signal: AbortSignal): Promise<GroupVoters[]> {
    const ledger = groups.of(group)
    const read = await ledger.read(timeLimit(STEP_TIMEOUT_MS, signal))
    if (read !== null && onlyLost) return []
    const known = ledger.view.newest()
    const surveyFrom = (value: typeof known) =>
      Promise.all([ledger.quorum.survey(value, signal), read === null && isDeviceAlone(group, signal)])
    // A device is probably offline, so it waits for the voters and the members side by side. This early survey counts
    // only if no member reports another value.
    const isDevice = labels().class === 'intermittent'
    const early = read === null && isDevice ? surveyFrom(known).catch(() => undefined) : undefined
    const reported = read ?? (await ledger.news.gather(timeLimit(STEP_TIMEOUT_MS, signal)))
    if (reported !== undefined) ledger.view.useVotersOf(reported, 'unverified')
    const [survey, isAlone] = (reported === known ? await early : undefined) ?? (await surveyFrom(reported))
    const hasMajority = read !== null || !isLost(survey)
    if (hasMajority && onlyLost) return []
    const problemOf = (node: NodeId): string | null => {
      const status = directory.find(node)?.status ?? 'no longer a member'
      if (!survey.silent.has(node)) return null
      return status === 'alive' ? survey.silent.get(node)! : status
    }
    const lost = lostVoters(survey).map(node => `--lost ${nameOf(node)}`)
    const reason = lost.length === 0 ? '--reason "ledger state lost"' : '--reason "voters lost"'
    const isOffline = !hasMajority && isAlone && areOutOfReach(survey)
    const isCutOff = isOffline || (!hasMajority && (await unreachedPeers(context)) !== undefined)
    const isElsewhere = !hasMajority && !isCutOff && mayBePartitioned(group, decidingVoters(survey), directory.all())
    const mayBeSlow =
      !hasMajority && lost.length > 0 && lostVoters(survey).every(node => isReachable(directory.find(node)))
    return [
      {
        group,
        epoch: survey.newest.epoch,
        voters: decidingVoters(survey).map(node => ({ node, name: nameOf(node), problem: problemOf(node) })),
        recover: hasMajority || isCutOff ? null : ['fleetctl ledger recover', group, ...lost.sort(), reason].join(' '),
        local: group === labels().group && host.local().size > 0,
        ...(isCutOff ? { cutOff: true } : {}),
        ...(isOffline ? { offline: true } : {}),
        ...(mayBeSlow ? { mayBeSlow } : {}),
        ...(!hasMajority && hasMajorityWithDisks(survey) ? { awaitsDisk: true } : {}),
        ...(!hasMajority && isQuorumRevoked(decidingVoters(survey)) ? { quorumRevoked: true } : {}),
        ...(isElsewhere ? { mayBePartitioned: true } : {}),
        ...(recoveries.orphaned().some(({ body }) => body.group === group) ? { orphanedRecovery: true } : {}),
      },
    ]
  }

  return async ({ group, onlyLost }, signal) => {
    const authority = trust.demand()
    const present = directory.all().flatMap(member => (member.status === 'left' ? [] : [member.group]))
    const names = [...new Set(group === undefined ? present : [group])]
      .filter(name => genesisVotersOf(authority, name) !== undefined)
      .sort()
    const limit = pLimit(MAX_CONCURRENT_GROUPS)
    return (await Promise.all(names.map(name => limit(reportOn, name, onlyLost, signal)))).flat()
  }
}
