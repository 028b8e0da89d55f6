// The notification targets among this host's secrets, and the other hosts that hold them.
import type { MemberSnapshot } from '../../membership/index.ts'
import {
  type NodeId,
  type NotifyTarget,
  notifyNameOf,
  notifySecretOf,
  notifyTargetSchema,
} from '../../protocol/index.ts'
import { inTurnOrder, MAX_SENDERS } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { invitedGroupOf, type Secrets } from '../host/secrets/index.ts'

type Holders = Pick<NotifyTarget, 'heldIn' | 'hosts'>

/** Caches by certificate, since checking one verifies signatures. */
const invitedTo = new WeakMap<Uint8Array, string | undefined>()

function mayHold({ trust }: NodeContext, { heldIn, hosts }: Holders, member: MemberSnapshot): boolean {
  const { id, group, certificate } = member
  const check = (): string | undefined => {
    try {
      return invitedGroupOf(trust.demand(), { node: id, certificate }, wallClock())
    } catch {
      return undefined
    }
  }
  return heldIn.includes(group) && (hosts.includes(id) || invitedTo.getOrInsertComputed(certificate, check) === group)
}

/** The hosts that send to a target, in turn order. */
export const sendersOf = (node: NodeContext, holders: Holders): MemberSnapshot[] =>
  inTurnOrder(holders.heldIn.flatMap(group => node.directory.inGroup(group)))
    .values()
    .filter(member => mayHold(node, holders, member))
    .take(MAX_SENDERS)
    .toArray()

export class Targets {
  constructor(
    private readonly node: NodeContext,
    private readonly secrets: Pick<Secrets, 'stored' | 'names'>,
  ) {}

  names(): string[] {
    return this.secrets.names().flatMap(secret => notifyNameOf(secret) ?? [])
  }

  /** Undefined if this host does not hold the target, or cannot read it. */
  get(name: string): NotifyTarget | undefined {
    try {
      return notifyTargetSchema.parse(JSON.parse(this.secrets.stored(notifySecretOf(name)) ?? ''))
    } catch {
      return undefined
    }
  }

  /** True for a member that is no longer listed, too. */
  mayHaveSent(target: NotifyTarget, author: NodeId): boolean {
    const member = this.node.directory.find(author)
    return member === undefined || mayHold(this.node, target, member)
  }
}
