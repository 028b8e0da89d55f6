import { isIP } from 'node:net'
import { toFleetError } from '../../../protocol/index.ts'
import { ipNumber } from '../../../protocol/input/ipv4.ts'
import { instanceAddressesIn } from '../drivers/index.ts'
import { hostAddressIn, nameRangeOf } from './addresses.ts'
import { dropStaleFlows } from './flows.ts'
import { applyGuard, removeGuard } from './guard.ts'
import { acceptAdmitted } from './iptables.ts'
import { allowLoopbackTo, applyRouting, bridgesOf, hostAddresses, type Routing } from './routes.ts'
import { DELETE_TABLE, guardRulesOf, type RulesInput, rulesOf, TABLE } from './rules.ts'
import { runTool } from './tools.ts'
import { removeOtherPeers, removeWireGuard, type WireGuard, type WireGuardPeer } from './wireguard.ts'

export interface Desired extends Omit<RulesInput, 'bridges'> {
  readonly key: string
  readonly peers: readonly WireGuardPeer[]
}

type Part = 'rules' | 'guard' | 'tunnel' | 'routes' | 'firewall' | 'loopback' | 'flows'

/** `nft flush table` leaves the chains, but not their rules. */
export const hasTable = (): Promise<boolean> =>
  runTool('nft', ['list', 'chain', ...TABLE.split(' '), 'admit']).then(
    listing => listing.includes('accept'),
    () => false,
  )

export const endpointText = (host: string, port: number): string => `${isIP(host) === 6 ? `[${host}]` : host}:${port}`

/** Brings the kernel in line with what is desired. A part that fails does not hold up the others. */
export class Kernel {
  /** Why a part is not as desired. */
  readonly problems = new Map<Part, string>()
  private readonly applied = new Map<Part, string>()

  constructor(private readonly wireGuard: WireGuard) {}

  /** With `isRepair`, also looks at the parts that should be unchanged, since other programs flush rules and routes. */
  async apply(desired: Desired, isRepair: boolean): Promise<void> {
    const { key, peers, range, ownBlocks, peerBlocks, attachments, instances } = desired
    const part = async (
      name: Part,
      state: unknown,
      apply: () => Promise<unknown>,
      isSuspect = isRepair,
    ): Promise<void> => {
      const text = typeof state === 'string' ? state : JSON.stringify(state)
      if (this.applied.get(name) === text && !isSuspect) return
      this.applied.set(name, text)
      await apply().then(
        () => this.problems.delete(name),
        error => this.problems.set(name, toFleetError(error).message),
      )
    }
    const rules = rulesOf({ ...desired, bridges: bridgesOf(attachments.map(({ subnet }) => subnet)) })
    const isLost = isRepair && (this.problems.has('rules') || !(await hasTable()))
    await part('rules', rules, () => runTool('nft', ['-f', '-'], rules), isLost)
    // Without the rules, a route would let other hosts in. A revoked host must still lose its tunnel.
    if (this.problems.has('rules')) {
      this.applied.delete('tunnel')
      return removeOtherPeers(peers)
    }
    const guard = guardRulesOf(desired)
    await part('guard', guard, () => applyGuard(guard))
    await part('tunnel', peers, () => (peers.length === 0 ? removeWireGuard() : this.wireGuard.apply(key, peers)))
    const programs = attachments.filter(({ runtime }) => runtime === 'process')
    const routing: Routing = {
      addresses: [hostAddressIn(ownBlocks[0]!), ...programs.flatMap(({ subnet }) => instanceAddressesIn(subnet))],
      names: nameRangeOf(range),
      ownBlocks,
      peerBlocks,
    }
    await part('routes', routing, () => applyRouting(routing))
    await part('firewall', instances, () => acceptAdmitted(true))
    const publishing = instances.filter(({ forwards }) => forwards.length > 0)
    const bridges = bridgesOf(publishing.map(({ subnet }) => ipNumber(subnet)))
    await part('loopback', [bridges, rules], () => Promise.all(bridges.map(allowLoopbackTo)))
    const serving = instances.filter(({ isServing }) => isServing).map(({ address }) => address)
    const flows = {
      range,
      instances: [...serving, ...[...desired.topology.targets.values()].flat()],
      forwards: publishing.flatMap(({ forwards }) => forwards),
      hostAddresses: hostAddresses(),
    }
    await part('flows', flows, () => dropStaleFlows(flows), isRepair && this.problems.has('flows'))
  }

  /** Removes all that `apply` has made. */
  async clear(): Promise<void> {
    this.applied.clear()
    this.problems.clear()
    await removeWireGuard()
    await applyRouting(undefined)
    await removeGuard()
    await runTool('nft', ['-f', '-'], DELETE_TABLE)
    await acceptAdmitted(false)
  }
}
