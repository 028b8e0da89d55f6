import {
  type Capabilities,
  capabilitiesOf,
  type Health,
  isReachable,
  type LaunchToken,
  type NodeId,
  type Plan,
  type Statement,
} from '../../../protocol/index.ts'
import { majorityOf, predecessors, type UnavailableMember } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver } from '../../host/drivers/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { awaitMemberList } from '../member-list.ts'
import { askForConfirmation, reachesAny } from './confirmation.ts'

/** How long after its start a daemon may still be connecting to its peers. */
const CONNECTING_SECONDS = 10
const RECHECK_MS = 250

/** The membership queries and operations that one layer uses. */
export interface LayerMembers {
  /** The members that count against the budget when this layer is replaced. Undefined if they are not known yet. */
  unavailable(
    driver: Pick<Driver, 'surge' | 'settings'>,
    byApp: boolean,
    signal: AbortSignal,
  ): Promise<readonly UnavailableMember[] | undefined>
  /**
   * Asks peers to confirm that this node, or its successor, is alive and healthy. With `needsPeer`, at least one peer
   * must answer.
   */
  confirm(
    node: NodeId,
    health: Health,
    signal: AbortSignal,
    needsPeer?: boolean,
  ): Promise<{ enough: boolean; reason: string }>
  hasPeers(): boolean
  /** Whether this host has lost contact with a quorum of voters or with all neighbours. False just after startup. */
  isCutOff(signal: AbortSignal): Promise<boolean>
  /** Like `isCutOff`, but keeps trying to make contact until the startup grace period and `waitMs` have both passed. */
  staysCutOff(signal: AbortSignal, options: { needsPeer: boolean; waitMs?: number | undefined }): Promise<boolean>
  /** Finds the predecessor whose position in the plan's roster this node has inherited, if any. */
  inheritedPosition(plan: Statement<Plan> | undefined): NodeId | undefined
  /** Returns this host's id in the roster, or its predecessor's if the last `inheritedPosition` found one. */
  rosterId(): NodeId
  /** Gives up this node's role as a voter and leaves the fleet, after the new host `successor` has replaced it. */
  leave(successor: NodeId | undefined, signal: AbortSignal): Promise<void>
}

export function createLayerMembers(
  { network, directory, labels }: NodeContext,
  { host, voters, known }: Pick<Ledger, 'host' | 'voters' | 'known'>,
  launched: LaunchToken | undefined,
  layer: string,
): LayerMembers {
  const capabilitiesOfPeer = (peer: NodeId): Capabilities => capabilitiesOf(directory.find(peer))
  const isDevice = (peer: NodeId): boolean => directory.find(peer)?.class === 'intermittent'
  // Only the first few neighbours are asked, so devices come last: they may be offline although listed as alive.
  const peersToAsk = (): NodeId[] => directory.alivePeers().sort((a, b) => Number(isDevice(a)) - Number(isDevice(b)))
  // A daemon that has just started may still be connecting, so it does not count as cut off yet. This does not apply
  // under a local plan, since devices that run such plans often start without a network.
  const isConnecting = (): boolean => host.localKeyOf(layer) === undefined && process.uptime() < CONNECTING_SECONDS
  const isInContact = async (signal: AbortSignal, needsPeer = false): Promise<boolean> => {
    const all = known(labels().group)?.voters ?? []
    if (all.filter(voter => directory.find(voter)?.status === 'alive').length < majorityOf(all.length)) return false
    const neighbours = peersToAsk()
    return neighbours.length === 0 ? !needsPeer : reachesAny(network, neighbours, signal)
  }
  let inherited: NodeId | undefined

  function predecessorIn(plan: Statement<Plan> | undefined): NodeId | undefined {
    const isInRoster = (node: NodeId): boolean => plan?.body.roster.includes(node) === true
    if (launched === undefined || isInRoster(network.self)) return undefined
    const { node, seat: rosterId } = launched.launch.body
    // This host was launched to replace `node`. It takes that node's place in the plan only once the node is
    // unreachable.
    if (isReachable(directory.find(node))) return undefined
    // `node` may itself have replaced another host since the plan was made, so search the whole chain of replaced
    // hosts.
    return [node, rosterId, ...predecessors(node, directory)].find(isInRoster)
  }

  return {
    async unavailable(driver, byApp, signal) {
      if (host.localKeyOf(layer) !== undefined) directory.members()?.refresh()
      else if (!(await awaitMemberList({ network, directory, labels }, known, signal))) return undefined
      // When this host is replaced in a surge, it keeps serving until the successor takes over, so count only the hosts
      // that are down.
      if (driver.surge !== undefined) return directory.down(labels().group)
      if (byApp) return directory.notServingByApp(labels().group, network.self)
      return directory.notServing(labels().group, network.self, driver.settings().fromRelease ? layer : undefined)
    },
    hasPeers: () => directory.alivePeers().length > 0,
    confirm: (node, health, signal, needsPeer = false) =>
      askForConfirmation(network, node, peersToAsk(), signal, {
        needsPeer,
        isDevice,
        alone: host.localKeyOf(layer) !== undefined,
        layer: node === network.self ? { status: { layer, health }, capabilitiesOf: capabilitiesOfPeer } : undefined,
        hasQuorum: async () =>
          (await host
            .of(layer)
            .read(null, signal)
            .catch(() => null)) !== null,
      }),
    isCutOff: async signal => !isConnecting() && !(await isInContact(signal)),
    async staysCutOff(signal, { needsPeer, waitMs = 0 }) {
      const until = performance.now() + waitMs
      while (!(await isInContact(signal, needsPeer))) {
        if ((!isConnecting() && performance.now() >= until) || signal.aborted) return true
        await pause(RECHECK_MS, signal)
      }
      return false
    },
    inheritedPosition(plan) {
      inherited = predecessorIn(plan)
      return inherited
    },
    rosterId: () => inherited ?? network.self,
    async leave(successor, signal) {
      await voters.transferVotes(successor, signal)
      await directory.members()?.leave()
    },
  }
}
