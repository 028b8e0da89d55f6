import type { GroupVoters, LedgerView } from '../../protocol/api/index.ts'
import { quorumLoss, quorumRemedy, silentVoters } from '../../protocol/diagnosis.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { isReachable } from '../../protocol/member-status.ts'
import type { Context } from '../context.ts'
import { plural } from '../output/text.ts'
import { RENEW_RECOVERIES } from '../rollouts/quorum.ts'
import { type Check, type Facts, type Finding, type LedgerFact, names, offlineReport } from './types.ts'

/** Has the daemon ask every voter. One of version 0.1 cannot, and lacks the route. */
export const gatherVoters = (client: Context['client']): Promise<Pick<Facts, 'voters' | 'votersError'>> =>
  client.call('GET /v1/voters', { query: {} }).then(
    ({ groups }) => ({ voters: groups }),
    (error: unknown) => {
      const { code, message } = toFleetError(error)
      return { votersError: code === 'not-found' ? 'the daemon is too old to ask them' : message }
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
    if (offlineReport(facts)) return 'not checked while offline'
    const { length } = facts.ledgers
    return length === 0 ? 'no ledger to read' : `every voter of ${plural(length, 'group')} can vote`
  },
}

function inspectGroup(facts: Facts, fact: LedgerFact): Finding[] {
  const asked = facts.voters?.find(({ group }) => group === fact.group)
  if (asked?.offline === true) return []
  if (asked !== undefined && (asked.recover !== null || asked.cutOff === true)) {
    const { advice, command } = quorumRemedy(asked)
    const on = asked.cutOff === true ? 'another member' : facts.info.name
    return [{ severity: 'problem', what: quorumLoss(asked), mend: advice, on, run: command }]
  }
  if (fact.ledger === null) return [unreadable(facts, fact.group, fact.error)]
  return minorityLost(facts, asked ?? byMembership(facts, fact.group, fact.ledger))
}

/** The best guess if the voters could not be asked. */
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
      what: `${names(silentVoters(asked))}, of the ${voters.length} voters of group ${group}, cannot vote${hasMargin ? '' : '; one more failure loses the quorum and blocks rollouts'}`,
      mend: isRunning
        ? 'Its daemon runs. A voter whose disk failed or filled up stops voting: fix the cause and restart it.'
        : 'Bring the voter back with its data directory. Otherwise another member replaces it within minutes, if there is one.',
      on: first.name,
      run: `systemctl ${isRunning ? 'restart' : 'start'} fleetd`,
    },
  ]
}

function unreadable({ members, info }: Facts, group: string, error: string): Finding {
  const failed = members.filter(member => member.group === group && member.status === 'failed').map(({ name }) => name)
  return {
    severity: 'problem',
    what: `the ledger of group ${group} cannot be read from a majority of its voters, so none of its hosts can be replaced: ${error}`,
    mend:
      failed.length === 0
        ? 'No host of the group is down. A voter whose disk filled up stops voting until it is restarted: free space and restart fleetd on each host whose log reports this.'
        : `Bring back the hosts of the group that are down (${names(failed)}): they include its voters. If they are running, this side may be the one that is cut off.`,
    on: failed[0] ?? info.name,
    run: failed.length === 0 ? 'systemctl restart fleetd' : 'systemctl start fleetd',
  }
}

const orphaned = ({ voters = [], info }: Facts): Finding[] =>
  voters
    .filter(({ orphanedRecovery }) => orphanedRecovery === true)
    .map(({ group }) => ({
      severity: 'problem',
      what: `the ledger of group ${group} was recovered by an operator who has been removed, so hosts that join cannot follow it`,
      mend: 'Apply the policy unchanged with the key of a current operator, which signs the recovery again.',
      on: info.name,
      run: RENEW_RECOVERIES,
    }))

const queryFailure = ({ votersError, info }: Facts): Finding[] =>
  votersError === undefined
    ? []
    : [
        {
          severity: 'warning',
          what: `the voters could not be asked whether they can vote: ${votersError}`,
          mend: 'Check again, on a host whose daemon is as new as this fleetctl.',
          on: info.name,
          run: 'fleetctl doctor',
        },
      ]
