import { randomInt } from 'node:crypto'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  FleetError,
  isReachable,
  type Millis,
  type NodeId,
  seededRandom,
} from '../../../protocol/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import type { Trust } from '../../cluster/trust/index.ts'
import type { Network } from '../../network/index.ts'
import type { Rpc } from '../../network/rpc/define.ts'
import { admissionOf, type MayHold } from './admission.ts'

const REQUEST_TIMEOUT_MS = 3_000

export interface PeersInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'authority' | 'demand' | 'credentials'>
  readonly roster: { all(): readonly MemberSnapshot[]; find(node: NodeId): MemberSnapshot | undefined }
  /** This host's group, which does not change after the daemon has joined its fleet. */
  readonly group: () => string
  readonly now: () => Millis
}

/** Finds the peers to ask about secrets, sends them requests, and checks which secrets each may hold. */
export class SecretPeers {
  private readonly random = seededRandom(randomInt(2 ** 32))

  constructor(private readonly init: PeersInit) {}

  get self(): NodeId {
    return this.init.network.self
  }

  /** The members of a group that have not left, this host included. */
  members(group: string): MemberSnapshot[] {
    return this.init.roster.all().filter(member => member.group === group && member.status !== 'left')
  }

  /** The other members of a group that can be asked now, in random order but with metered hosts last. */
  askable(group: string): MemberSnapshot[] {
    const others = this.members(group).filter(
      each => each.id !== this.self && isReachable(each) && capabilitiesOf(each).holdsSecrets,
    )
    return this.random.shuffle(others).sort((a, b) => Number(a.metered ?? false) - Number(b.metered ?? false))
  }

  isMetered(node: NodeId): boolean {
    return this.init.roster.find(node)?.metered === true
  }

  groupOf(node: NodeId): string | undefined {
    return this.init.roster.find(node)?.group
  }

  certificate(): Uint8Array {
    this.init.trust.demand()
    return this.init.trust.credentials()!.certificate
  }

  /**
   * Returns a predicate for whether a node may hold a secret. Throws `unavailable` if the node's member record has not
   * arrived yet.
   */
  admission(node: NodeId, certificate: Uint8Array): MayHold {
    const { trust, group, now } = this.init
    const claims = node === this.self ? group() : this.groupOf(node)
    if (claims === undefined)
      throw new FleetError(
        'unavailable',
        `cannot tell which secrets node ${node} may hold: it is not in this host's member list yet`,
      )
    return admissionOf(trust.demand(), { node, certificate, claims }, now())
  }

  ownAdmission(): MayHold {
    return this.admission(this.self, this.certificate())
  }

  serve<Q, A>(rpc: Rpc<Q, A>, answer: (request: Q, from: NodeId) => A | Promise<A>): void {
    rpc.serve(this.init.network, answer)
  }

  ask<Q, A>(node: NodeId, rpc: Rpc<Q, A>, request: Q, outer: AbortSignal): Promise<A> {
    return withDeadline(outer, REQUEST_TIMEOUT_MS, signal => rpc.call(this.init.network, node, request, signal))
  }
}
