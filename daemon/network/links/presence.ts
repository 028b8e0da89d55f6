import type { Logger } from 'pino'
import type { Address, NodeId } from '../../../protocol/index.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import { createGossip, type Gossip } from '../gossip/gossip.ts'
import type { Libp2pNode } from '../libp2p/node.ts'
import { announce } from '../mdns/mdns.ts'
import type { MeteredNetwork, NetworkEvents } from '../network.ts'

/** The services that depend on the fleet id: gossip and mDNS. */
export interface Presence {
  /** Undefined until this node belongs to a fleet. */
  gossip(): Gossip | undefined
  /** Restarts the services if the fleet id has changed, or stops them if this node is not in a fleet. Never rejects. */
  update(): Promise<void>
}

interface PresenceInit {
  readonly node: Libp2pNode
  readonly sessions: Sessions
  readonly linked: ReadonlyMap<NodeId, Session>
  readonly events: NetworkEvents
  readonly metered: MeteredNetwork
  readonly mdns: boolean
  readonly lanOnly: boolean
  readonly log: Logger
  readonly fleet: () => string | undefined
  readonly addresses: () => readonly Address[]
}

export function createPresence(init: PresenceInit): Presence {
  const { node, sessions, linked, events, metered, lanOnly, addresses, log } = init
  let current: { readonly fleet: string; readonly gossip: Gossip; readonly stopMdns: () => Promise<void> } | undefined
  /** Serializes the updates. */
  let updates: Promise<void> = Promise.resolve()

  async function update(): Promise<void> {
    const fleet = init.fleet()
    if (current?.fleet === fleet) return current?.gossip.resubscribe()
    const old = current
    current = undefined
    await old?.stopMdns()
    await old?.gossip.stop()
    if (fleet === undefined) return
    const gossip = await createGossip(node, sessions, fleet, events.gossip, log, metered)
    const stopMdns = init.mdns
      ? await announce({
          node,
          fleet,
          lanOnly,
          addresses,
          discovered: events.discovered,
          log,
          linked: () => linked.size > 0,
          isSilent: () => metered.isSelfMetered() && [...linked.keys()].some(metered.isMeteredLink),
        })
      : async () => {}
    current = { fleet, gossip, stopMdns }
    for (const session of linked.values()) gossip.join(session)
  }

  return {
    gossip: () => current?.gossip,
    update() {
      updates = updates.then(update).catch(error => log.error({ reason: String(error) }, 'gossip could not be started'))
      return updates
    },
  }
}
