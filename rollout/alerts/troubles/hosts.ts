import { describeSnapshots, type HostTrouble, isReachable, withoutSuperseded } from '../../../protocol/index.ts'
import { majorityOf } from '../../ledger/voters/selection.ts'
import { mayBeRebooting } from '../../placement/reboots.ts'
import { type GroupFacts, listOf, nameIn, type Trouble, type WatchedMember } from './trouble.ts'

/** Leaves room in the table for other alerts when a large group is lost. */
const MAX_DOWN = 400

const isRebooting = ({ ledger, now }: GroupFacts, member: WatchedMember): boolean =>
  typeof ledger === 'object' && !isReachable(member) && mayBeRebooting(ledger, member.id, now.wall)

/** Whether a host is out of service on purpose. */
export const isInMaintenance = (facts: GroupFacts, member: WatchedMember): boolean =>
  member.drained !== null || isRebooting(facts, member)

export function quorumTroubles(facts: GroupFacts): Trouble[] {
  const { group, ledger, find } = facts
  if (ledger === undefined) return []
  const voters = ledger === 'unreadable' ? [] : ledger.voters
  const missing = voters.filter(node => !isReachable(find(node)))
  const hasMajority = (without: number): boolean => voters.length - without >= majorityOf(voters.length)
  if (ledger !== 'unreadable' && hasMajority(missing.length)) return []
  // A drain does not excuse a voter for long, since the group cannot work without its majority.
  const rebooting = missing.flatMap(node => find(node) ?? []).filter(member => isRebooting(facts, member))
  const hosts = missing.map(node => nameIn(facts, node)).sort()
  const cause =
    ledger === 'unreadable'
      ? 'Its voters do not answer.'
      : `${voters.length - missing.length} of its ${voters.length} voters can be reached; missing: ${listOf(hosts)}.`
  return [
    {
      key: `quorum/${group}`,
      kind: 'quorum-lost',
      severity: 'problem',
      state: hasMajority(missing.length - rebooting.length) ? 'uncertain' : 'present',
      group,
      hosts,
      summary: `group ${group} has lost its quorum`,
      cause: `${cause} Until it has a quorum, nothing is deployed, no replica moves and no job starts.`,
      remedy: 'Bring the voters back. If they are gone, "fleetctl doctor" prints the command that recovers the group.',
    },
  ]
}

export function hostTroubles(facts: GroupFacts): Trouble[] {
  const members = withoutSuperseded(facts.members)
  const down = members.filter(({ status }) => status === 'failed' || status === 'overdue')
  return [
    ...down.map((member, at) => downTrouble(facts, member, at < MAX_DOWN)),
    ...members.flatMap(member => [
      ...(member.troubles ?? []).flatMap(trouble => ownTrouble(member, trouble) ?? []),
      ...snapshotTroubles(facts, member),
    ]),
  ]
}

function downTrouble(facts: GroupFacts, member: WatchedMember, hasRoom: boolean): Trouble {
  const { name, group, status, layers } = member
  const ran = layers.length === 0 ? '' : ` It ran ${listOf(layers.map(({ layer }) => layer))}.`
  const isDevice = status === 'overdue'
  return {
    // A host that is rebuilt under its name ends the alert.
    key: `host/${group}/${name}`,
    kind: 'host-down',
    severity: isDevice ? 'warning' : 'problem',
    state: hasRoom && !isInMaintenance(facts, member) ? 'present' : 'uncertain',
    group,
    hosts: [name],
    summary: `host ${name} in ${group} is ${isDevice ? 'overdue' : 'down'}`,
    cause: `${isDevice ? 'It has been offline for longer than its contact deadline.' : 'Its daemon does not answer.'}${ran}`,
    remedy: `Check the host, its network and fleetd. If it is gone, run "fleetctl force-leave ${name}".`,
  }
}

/** What a host last reported still stands while it cannot be reached, but is no reason for a new alert. */
const stateOf = (member: WatchedMember): Trouble['state'] => (isReachable(member) ? 'present' : 'uncertain')

function ownTrouble(member: WatchedMember, { kind, subject, cause }: HostTrouble): Trouble | undefined {
  const { name, group } = member
  const common = { severity: 'problem', state: stateOf(member), group, hosts: [name], cause } as const
  if (kind === 'disk')
    return {
      ...common,
      key: `disk/${name}/${subject}`,
      kind,
      summary: `a disk of ${name} is nearly full`,
      remedy: `Free space on ${name}. There, "fleetctl image gc --all" removes unused images, and "fleetctl top" shows the size of each app's data.`,
    }
  if (kind !== 'certificate') return undefined
  return {
    ...common,
    key: `certificate/${group}/${subject}`,
    kind,
    summary: `the certificate of ${subject} needs attention`,
    remedy: `Fix the cause. For an automatic certificate, the domain must lead to the ingress's hosts, with port 80 open. See "fleetctl status --group ${group}".`,
  }
}

const snapshotTroubles = ({ now }: GroupFacts, member: WatchedMember): Trouble[] =>
  member.layers.flatMap(({ layer: app, snapshots }) => {
    if (snapshots?.problem === undefined) return []
    const { name, group } = member
    return {
      key: `snapshot/${group}/${app}/${name}`,
      kind: 'snapshot',
      severity: 'problem',
      state: stateOf(member),
      group,
      app,
      hosts: [name],
      summary: `the snapshots of ${app} in ${group} are ${snapshots.problem === 'overdue' ? 'overdue' : 'not copied'}`,
      cause: `On ${name}: ${describeSnapshots(snapshots, now.wall)}.`,
      remedy: `Fix the cause, and run "fleetctl data snapshot ${app} --group ${group}". For more copies, add a host to the group.`,
      evidence: { type: 'snapshot', node: member.id },
    }
  })
