import type { MemberView } from '../../protocol/api/index.ts'
import { describeRejection } from '../../protocol/authority/refusals.ts'
import { isLiving, withoutSuperseded } from '../../protocol/identity/namesakes.ts'
import { diagnoseHost, type HostDiagnosis, isReachable, type PermitView, reclaimAfterOf } from '../../protocol/index.ts'
import { hostPort } from '../output/text.ts'
import { type Check, type Facts, type Finding, names } from './types.ts'
import { isRebootingVoter } from './voters.ts'

/** How long a duplicate node key stays reported. While the duplicate runs, it is detected every few seconds. */
const DUPLICATE_GONE_MS = 10 * 60_000
/** How long a refused join stays reported. A host that is still being refused retries about once a minute. */
const REFUSAL_STALE_MS = 5 * 60_000
const SEPARATE_COPIES =
  'Stop the daemon that uses the copied key, empty its data directory except for data/, and rejoin it with a new invite. If both daemons have run for a while, revoke the node and rejoin both hosts.'

const located = ({ id, addrs }: MemberView): string => (addrs[0] === undefined ? id : `${id} at ${hostPort(addrs[0])}`)

function ownKeyShared({ info, checkup: { at, twin } }: Facts): Finding[] {
  if (twin === null || at - twin.at > DUPLICATE_GONE_MS) return []
  const where = twin.addresses.map(hostPort).join(', ')
  const other = where === '' || twin.addresses.every(address => info.addresses.includes(address)) ? '' : ` at ${where}`
  return [
    {
      severity: 'problem',
      what: `another daemon${other} uses this node's key: the data directory (${info.dataDir}) was copied, and the fleet treats both as one node`,
      mend: SEPARATE_COPIES,
      run: 'fleetctl invite',
    },
  ]
}

const otherKeysShared = ({ info, members }: Facts): Finding[] =>
  members
    .filter(member => member.duplicated === true && member.id !== info.id && isLiving(member))
    .map(member => ({
      severity: 'problem',
      what: `two daemons use the key of ${member.name} (${located(member)}): its data directory or disk image was copied, and the fleet treats both as one node`,
      mend: `Run "fleetctl doctor" on that host to see the other daemon's address. ${SEPARATE_COPIES}`,
      on: member.name,
      run: 'fleetctl doctor',
    }))

function sharedNames({ members }: Facts): Finding[] {
  // Compare names in lower case, because DNS is case-insensitive.
  const membersByName = new Map<string, MemberView[]>()
  for (const member of members.filter(isLiving)) {
    const key = member.name.toLowerCase()
    membersByName.set(key, [...(membersByName.get(key) ?? []), member])
  }
  return [...membersByName.values()]
    .filter(sharing => sharing.length > 1)
    .map(sharing => ({
      severity: 'problem',
      what: `${sharing.length} live members are named ${sharing[0]!.name} (${names(sharing.map(located))}), so handlers, DNS and commands cannot tell them apart`,
      mend: 'Give each host a unique name (--name, or its host name) and restart fleetd. If one host replaced the other, run "fleetctl leave" on the old host.',
      on: sharing[0]!.name,
      run: 'fleetctl info',
    }))
}

/**
 * Lists one permit for each host that holds any. Combines rollouts and ledgers because either can be incomplete: a
 * rollout lists only its own app's permits, and a ledger may be unreadable.
 */
export function permitsOf({ rollouts, ledgers }: Facts): (PermitView & { readonly group: string })[] {
  const all = [...rollouts, ...ledgers.flatMap(({ ledger }) => ledger ?? [])].flatMap(({ group, permits }) =>
    permits.map(permit => [`${group} ${permit.node}`, { ...permit, group }] as const),
  )
  return [...new Map(all).values()]
}

/** Whether a rollout is rebooting the host or restarting its daemon, and the host is not overdue. */
export const isRestarting = (facts: Facts, id: string): boolean =>
  isRebootingVoter(facts, id) ||
  facts.rollouts.some(({ permits }) =>
    permits.some(({ node, rebootBy = 0 }) => node === id && facts.checkup.at < rebootBy),
  )

/** Diagnoses a host that is down or written off. The host need not be in the member list. */
export function diagnoseMember(
  facts: Facts,
  { id, name, group }: Pick<MemberView, 'id' | 'name' | 'group'>,
): HostDiagnosis {
  const { members, ledgers, policy } = facts
  const ledger = ledgers.find(each => each.group === group)?.ledger
  const listed = members.find(member => member.id === id)
  const host = {
    id,
    name,
    status: listed?.status,
    layers: listed?.layers,
    permit: permitsOf(facts).find(({ node }) => node === id),
    isWrittenOff: ledger?.fenced.includes(id) === true,
    reclaimAfterMs: policy && ledger?.perApp === true ? reclaimAfterOf(policy, group) : undefined,
  }
  return diagnoseHost(host, members)
}

function oldIdentities({ members }: Facts): Finding[] {
  const current = new Set(withoutSuperseded(members))
  // A failed member does not count against max-unavailable limits while a reachable member of its group has the same
  // name.
  const isReplaced = (name: string, group: string): boolean =>
    members.some(other => other.name === name && other.group === group && isReachable(other))
  return members
    .filter(member => !current.has(member) && member.status !== 'left')
    .map(({ id, name, group, status }) => ({
      severity: 'problem',
      what: `${name} runs under a new key, and its old identity ${id} is still listed as ${status}${status === 'failed' && !isReplaced(name, group) ? ' and counts against the max-unavailable limits of its apps' : ''}`,
      mend: 'If the host was rebuilt, mark the old identity as left. The running host is not affected.',
      run: `fleetctl force-leave ${id}`,
    }))
}

/** Returns a finding if this node has no peer connections and members recently refused to admit it. */
export function lockedOut({ info, members, checkup: { at, links, refusal } }: Facts): Finding | undefined {
  if (refusal === undefined || links > 0 || at - refusal.at > REFUSAL_STALE_MS) return undefined
  const { cause, remedy } = describeRejection(refusal)
  const member = members.find(({ id }) => id === refusal.by)?.name ?? refusal.by
  return {
    severity: 'problem',
    what: `${refusal.by === info.id ? 'this host could not join' : `member ${member} refused to admit this node`}: ${cause}`,
    mend: `${remedy[0]!.toUpperCase()}${remedy.slice(1)}.`,
    ...(refusal.reason === 'invalid'
      ? { run: 'fleetctl policy show' }
      : refusal.aheadMs !== undefined || refusal.reason === 'token-expired'
        ? { run: 'timedatectl' }
        : { on: 'a member', run: 'fleetctl invite' }),
  }
}

export const IDENTITY: Check = {
  name: 'identity',
  inspect: facts => [ownKeyShared, otherKeysShared, sharedNames, oldIdentities].flatMap(find => find(facts)),
  good: () => 'no two live members share a name or a key',
}
