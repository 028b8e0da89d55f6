import type { PeerCheck } from '../../protocol/api/index.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { withoutSuperseded } from '../../protocol/identity/namesakes.ts'
import { quorumLoss, quorumRemedy } from '../../protocol/rollouts/diagnosis.ts'
import { hostPort, plural } from '../output/text.ts'
import { diagnoseMember, IDENTITY, isRestarting, lockedOut, permitsOf } from './members.ts'
import { type Check, type Facts, type Finding, isAre, names, offlineReport } from './types.ts'
import { isRebootingVoter, waitForReboot } from './voters.ts'

/**
 * Returns the peers that are expected to answer. Skips suspect peers, because the failure detector handles them. Also
 * skips intermittent devices that did not answer, because a device is still listed as alive for two minutes after going
 * offline.
 */
function alivePeers({ checkup, members }: Facts): PeerCheck[] {
  const devices = new Set(members.filter(member => member.class === 'intermittent').map(({ id }) => id))
  return checkup.peers.filter(
    ({ node, status, silence }) => status === 'alive' && (silence === null || !devices.has(node)),
  )
}
const nameOf = ({ name }: { readonly name: string }): string => name
/** Whether a member advertises a relay (circuit) address, in which case it need not be directly reachable. */
const relayed = ({ addresses }: Pick<PeerCheck, 'addresses'>): boolean =>
  addresses.some(address => address.includes('/p2p-circuit'))
const addressOf = ({ addresses }: PeerCheck): string =>
  addresses[0] === undefined ? 'its address' : hostPort(addresses[0])
const START = 'systemctl start fleetd'
const LISTENING = 'ss -ltn'

const SEE_QUORUM = 'follow the advice on the lost quorum above.'

/** Whether a member is a voter in a group that has lost its quorum. If so, the `quorum` check gives the remedy. */
const isLostVoter = ({ voters = [] }: Facts, id: string): boolean =>
  voters.some(group => group.recover !== null && group.voters.some(({ node }) => node === id))

const FLEET: Check = {
  name: 'fleet',
  inspect(facts) {
    const { info, members, checkup } = facts
    const refused = lockedOut(facts)
    if (refused !== undefined) return [refused]
    if (info.fleet === null)
      return [
        {
          severity: 'problem',
          what: 'this daemon belongs to no fleet',
          mend: 'Join a fleet with a token from "fleetctl invite" on a member (fleetctl join TOKEN), or create a new one.',
          run: 'fleetctl init',
        },
      ]
    const offline = offlineReport(facts)
    if (offline !== undefined) {
      const { advice, command } = quorumRemedy(offline)
      return [{ severity: 'warning', what: quorumLoss(offline), mend: advice, run: command }]
    }
    // Intermittent members are expected to be out of reach.
    const others = members.filter(
      each => each.id !== info.id && each.status !== 'left' && each.class !== 'intermittent',
    )
    if (others.length > 0 && checkup.links === 0 && others.every(({ id }) => isRebootingVoter(facts, id)))
      return [waitForReboot('this daemon has no connections, because every other member is rebooting')]
    if (others.length > 0 && checkup.links === 0)
      return [
        {
          severity: 'problem',
          what: `this daemon has no connection to any of ${plural(others.length, 'other member')}`,
          mend: others.some(({ id }) => isLostVoter(facts, id))
            ? `If the other members are down, ${SEE_QUORUM} Otherwise check this host's network, then rejoin the fleet through one of them.`
            : "Check this host's network, then rejoin the fleet through a reachable member.",
          run: `fleetctl join ${hostPort(others.find(({ addrs }) => addrs[0] !== undefined)?.addrs[0] ?? '192.0.2.10:7946')}`,
        },
      ]
    return []
  },
  good: ({ info, members, checkup }) =>
    `this node is one of ${plural(members.length, 'member')} of fleet ${info.fleet!.slice(0, 12)}, with ${plural(checkup.links, 'open link')}`,
}

const PORTS: Check = {
  name: 'ports',
  needsNetwork: true,
  inspect(facts) {
    const found: Finding[] = []
    const notOpen = alivePeers(facts).filter(peer => peer.port !== 'open' && !relayed(peer))
    for (const port of ['refused', 'none'] as const) {
      const hosts = notOpen.filter(peer => peer.port === port)
      if (hosts.length === 0) continue
      const [first] = hosts
      found.push({
        severity: 'problem',
        what: `nothing ${port === 'refused' ? 'listens' : 'answers'} at the advertised address of ${names(hosts.map(nameOf))} (${addressOf(first!)}), though ${hosts.length === 1 ? 'that member is' : 'those members are'} alive`,
        mend:
          port === 'refused'
            ? 'On that host, check that the --advertise address matches the --listen address.'
            : 'Open that TCP port in the firewalls between the hosts, or set --advertise to a reachable address.',
        on: first!.name,
        run: LISTENING,
      })
    }
    return found
  },
  good: facts =>
    alivePeers(facts).length === 0
      ? 'no other member to connect to'
      : `${plural(alivePeers(facts).length, 'other member')} reachable from this node`,
}

const INBOUND: Check = {
  name: 'reachable',
  needsNetwork: true,
  inspect(facts) {
    const { info } = facts
    const tested = alivePeers(facts).filter(({ back }) => back !== null)
    const closed = tested.filter(({ back }) => back !== 'open')
    if (closed.length === 0 || relayed(info)) return []
    const where = info.addresses.map(hostPort).join(', ')
    return [
      {
        severity: closed.length < tested.length ? 'warning' : 'problem',
        what: `${closed.length === tested.length ? 'no tested member' : `${names(closed.map(nameOf))} (${closed.length} of ${tested.length})`} can${closed.length === tested.length ? '' : 'not'} connect to this node at ${where}`,
        mend: "Open that TCP port for incoming connections in this host's and the network's firewalls, or set --advertise to a reachable address.",
        run: LISTENING,
      },
    ]
  },
  good: facts => {
    if (relayed(facts.info)) return 'members that cannot connect to this node reach it through a relay'
    const tested = alivePeers(facts).filter(({ back }) => back !== null)
    return tested.length === 0
      ? 'no other member is available to test inbound connections'
      : `${plural(tested.length, 'other member')} can connect to this node`
  },
}

const ANSWERS: Check = {
  name: 'answers',
  needsNetwork: true,
  inspect(facts) {
    const silent = alivePeers(facts).filter(peer => peer.silence !== null && (peer.port === 'open' || relayed(peer)))
    if (silent.length === 0) return []
    const [first] = silent
    return [
      {
        severity: 'warning',
        what: `${names(silent.map(nameOf))} ${silent.length === 1 ? 'does' : 'do'} not answer, though the port is open: ${first!.silence}`,
        mend: "Check that daemon's log; it may be stalled, or too old to answer.",
        on: first!.name,
        run: 'journalctl -u fleetd -n 50',
      },
    ]
  },
  good: facts => {
    const responding = alivePeers(facts).filter(({ silence }) => silence === null).length
    return responding === 0 ? 'no other member is available to query' : `${plural(responding, 'other member')} answered`
  },
}

const MEMBERS: Check = {
  name: 'members',
  needsNetwork: true,
  inspect(facts) {
    const { members, checkup, info } = facts
    const tried = new Map(checkup.peers.map(peer => [peer.node, peer.port]))
    const down = withoutSuperseded(members).filter(({ status }) => status === 'failed')
    const failed = down.filter(({ id }) => !isRestarting(facts, id))
    const found = down
      .filter(({ id }) => isRestarting(facts, id))
      .map(({ name }) => waitForReboot(`${name} is listed as failed while it restarts for a rollout`))
    const report = (some: Facts['members'], how: string): void => {
      if (some.length === 0) return
      const [first] = some
      const { remedy, command } = diagnoseMember(facts, first!)
      const holdsPermit = permitsOf(facts).some(({ node }) => node === first!.id)
      const condition = holdsPermit ? 'Only if it will stay down' : 'To continue without the host'
      const withoutHost = command === undefined ? `Otherwise ${remedy}.` : `${condition}, run: ${command}`
      found.push({
        severity: 'problem',
        what: `${names(some.map(nameOf))} ${some.length === 1 ? 'has' : 'have'} failed${how}`,
        mend: `Start fleetd on that host. ${some.some(({ id }) => isLostVoter(facts, id)) ? `If it is gone, ${SEE_QUORUM}` : withoutHost}`,
        on: first!.name,
        run: START,
      })
    }
    // Find the failed members whose address this daemon now uses. They look unreachable only because the daemon does
    // not probe its own address.
    const displaced = failed.filter(
      ({ id, addrs }) =>
        tried.get(id) === 'none' && addrs.length > 0 && addrs.every(address => info.addresses.includes(address)),
    )
    const of = (answer: ReturnType<typeof tried.get>) =>
      failed.filter(member => tried.get(member.id) === answer && !displaced.includes(member))
    if (displaced.length > 0)
      found.push({
        severity: 'problem',
        what: `${names(displaced.map(nameOf))} ${displaced.length === 1 ? 'has' : 'have'} failed, and this daemon now uses the same address`,
        mend: 'If this host replaced the failed member, mark that member as left. Otherwise start that member at another address.',
        run: `fleetctl force-leave ${displaced[0]!.name}`,
      })
    report(of('refused'), ': the host is up, but fleetd is not running')
    report(of('open'), ': its port is open, but fleetd does not answer')
    report(of('none'), ': the host does not answer')
    // The daemon probes only a sample of the failed members, so report the rest without a cause.
    report(of(undefined), '')
    const overdue = withoutSuperseded(members).filter(({ status }) => status === 'overdue')
    if (overdue.length > 0)
      found.push({
        severity: 'problem',
        what: `${names(overdue.map(nameOf))} ${isAre(overdue.length)} overdue: offline for longer than allowed`,
        mend: 'Check that the device is on and connected. If it will not come back, mark it as left.',
        run: `fleetctl force-leave ${overdue[0]!.name}`,
      })
    const suspects = members.filter(({ status }) => status === 'suspect')
    if (suspects.length > 0)
      found.push({
        severity: 'warning',
        what: `${names(suspects.map(nameOf))} ${isAre(suspects.length)} suspected to have failed`,
        mend: 'Wait a few seconds for the status to change to alive or failed.',
        run: 'fleetctl members --watch',
      })
    return found
  },
  good: ({ members }) => {
    const away = members.filter(({ status }) => status === 'away').length
    return `${members.filter(isReachable).length} alive${away === 0 ? '' : `, ${away} away (expected to be offline at times)`}, none failed`
  },
}

export const NETWORK: readonly Check[] = [FLEET, IDENTITY, MEMBERS, PORTS, INBOUND, ANSWERS]
