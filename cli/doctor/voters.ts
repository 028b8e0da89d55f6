import type { GroupVoters, LedgerView } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { nonVoting, quorumLoss, quorumRemedy } from '../../protocol/rollouts/diagnosis.ts'
import type { Context } from '../context.ts'
import { plural } from '../output/text.ts'
import { missingVoters, RENEW_RECOVERIES, rebootText } from '../rollouts/quorum.ts'
import { type Check, type Facts, type Finding, type LedgerFact, names, OFFLINE, offlineReport } from './types.ts'

/** Asks the daemon to check whether each voter can vote. fleetd 0.1 lacks this route and answers `not-found`. */
export const gatherVoters = (client: Context['client']): Promise<Pick<Facts, 'voters' | 'votersError'>> =>
  client.call('GET /v1/voters', { query: {} }).then(
    ({ groups }) => ({ voters: groups }),
    (error: unknown) => {
      const { code, message } = toFleetError(error)
      return { votersError: code === 'not-found' ? 'the daemon is too old to support this check' : message }
    },
  )

export const QUORUM: Check = {
  name: 'quorum',
  inspect: facts => [
    ...facts.ledgers.flatMap(fact => inspectGroup(facts, fact)),
    ...orphaned(facts),
    ...queryFailure(facts),
  ],
  good: facts => {
    if (offlineReport(facts)) return OFFLINE
    const { length } = facts.ledgers
    return length === 0 ? 'no ledger to read' : `all voters are available (${plural(length, 'group')} checked)`
  },
}

export const isRebootingVoter = ({ rebooting = [] }: Facts, id: string): boolean =>
  rebooting.flatMap(missingVoters).some(({ node }) => node === id)

/** Builds the finding for a symptom of a voter's planned reboot, which needs no repair. */
export const waitForReboot = (what: string): Finding => ({
  severity: 'problem',
  what,
  mend: 'Wait for the reboot to finish.',
  run: 'fleetctl members --watch',
})

function inspectGroup(facts: Facts, fact: LedgerFact): Finding[] {
  const asked = facts.voters?.find(({ group }) => group === fact.group)
  if (asked?.offline === true) return []
  if (asked !== undefined && facts.rebooting?.includes(asked)) return [waitForReboot(rebootText(asked))]
  if (asked !== undefined && (asked.recover !== null || asked.cutOff === true)) {
    const { advice, command } = quorumRemedy(asked)
    const on = asked.cutOff === true ? 'another member' : facts.info.name
    return [{ severity: 'problem', what: quorumLoss(asked), mend: advice, on, run: command }]
  }
  if (fact.ledger === null) return [unreadable(facts, fact.group, fact.error)]
  return minorityLost(facts, asked ?? byMembership(facts, fact.group, fact.ledger))
}

/** Estimates which voters can vote from their membership status. Used when the voters could not be queried. */
function byMembership({ members }: Facts, group: string, { epoch, voters }: LedgerView): GroupVoters {
  const problemOf = (node: string): string | null => {
    const member = members.find(({ id }) => id === node)
    return member === undefined ? 'no longer a member' : isReachable(member) ? null : member.status
  }
  const assessed = voters.map(voter => ({ ...voter, problem: problemOf(voter.node) }))
  return { group, epoch, voters: assessed, recover: null, local: false }
}

function minorityLost({ members }: Facts, asked: GroupVoters): Finding[] {
  const { group, voters } = asked
  const silent = voters.filter(({ problem }) => problem !== null)
  const [first] = silent
  if (first === undefined) return []
  const hasMargin = voters.length - silent.length > (voters.length >> 1) + 1
  const isRunning = members.some(({ id, status }) => id === first.node && status === 'alive')
  return [
    {
      severity: 'warning',
      what: `group ${group} has ${voters.length} voters, and ${names(nonVoting(asked))} cannot vote${hasMargin ? '' : '; one more failure loses the quorum and blocks rollouts'}`,
      mend: isRunning
        ? 'fleetd is running on that voter, so its disk may have failed or filled up. It votes again once its disk can be written. A voter on fleetd 0.3 or older also needs a restart.'
        : 'Bring the voter back with its data directory. Otherwise another member, if one is available, takes over as voter within minutes.',
      on: first.name,
      run: isRunning ? 'fleetctl doctor' : 'systemctl start fleetd',
    },
  ]
}

function unreadable({ members, info }: Facts, group: string, error: string): Finding {
  const failed = members.filter(member => member.group === group && member.status === 'failed').map(({ name }) => name)
  return {
    severity: 'problem',
    what: `the ledger of group ${group} cannot be read from a majority of its voters, so none of its hosts can be updated: ${error}`,
    mend:
      failed.length === 0
        ? 'No host in the group is down, but a voter may have stopped voting because its disk filled up. Free up space on each host whose log reports this.'
        : `Bring the group's failed hosts back online (${names(failed)}), because its voters are among them. If they are running, this host may be on the minority side of a network partition.`,
    on: failed[0] ?? info.name,
    run: failed.length === 0 ? 'journalctl -u fleetd' : 'systemctl start fleetd',
  }
}

const orphaned = ({ voters = [] }: Facts): Finding[] =>
  voters
    .filter(({ orphanedRecovery }) => orphanedRecovery === true)
    .map(({ group }) => ({
      severity: 'problem',
      what: `the ledger of group ${group} was recovered by an operator who has been removed, so new hosts cannot verify the recovery or use the ledger`,
      mend: "To re-sign the ledger recovery, apply the unchanged policy again with a current operator's key.",
      run: RENEW_RECOVERIES,
    }))

const queryFailure = ({ votersError }: Facts): Finding[] =>
  votersError === undefined
    ? []
    : [
        {
          severity: 'warning',
          what: `failed to query the status of the ledger voters: ${votersError}`,
          mend: 'Run the check again on a host whose daemon is at least as new as this fleetctl.',
          run: 'fleetctl doctor',
        },
      ]
