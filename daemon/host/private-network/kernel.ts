import { isIP } from 'node:net'
import { toFleetError } from '../../../protocol/index.ts'
import { ipNumber, ipText } from '../../../protocol/input/ipv4.ts'
import { instanceAddressesIn } from '../drivers/index.ts'
import { hostAddressIn, nameRangeOf } from './addresses.ts'
import { acceptAdmitted } from './iptables.ts'
import { allowLoopbackTo, applyRouting, type Routing } from './routes.ts'
import { DELETE_TABLE, type RulesInput, rulesOf, TABLE } from './rules.ts'
import { runTool } from './tools.ts'
import { removeWireGuard, type WireGuard, type WireGuardPeer } from './wireguard.ts'

export interface Desired extends RulesInput {
  readonly key: string
  readonly peers: readonly WireGuardPeer[]
}

type Part = 'rules' | 'tunnel' | 'routes' | 'firewall' | 'loopback'

export const hasTable = (): Promise<boolean> =>
  runTool('nft', ['list', 'chain', ...TABLE.split(' '), 'admit']).then(
    () => true,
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
    const rules = rulesOf(desired)
    const isLost = isRepair && (this.problems.has('rules') || !(await hasTable()))
    await part('rules', rules, () => runTool('nft', ['-f', '-'], rules), isLost)
    // Without the rules, a route would let other hosts in.
    if (this.problems.has('rules')) return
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
    const gateways = instances
      .filter(({ forwards }) => forwards.length > 0)
      .map(({ subnet }) => ipText(ipNumber(subnet) + 1))
    await part('loopback', [gateways, rules], () => Promise.all(gateways.map(allowLoopbackTo)))
  }

  /** Removes all that `apply` has made. */
  async clear(): Promise<void> {
    this.applied.clear()
    this.problems.clear()
    await removeWireGuard()
    await applyRouting(undefined)
    await acceptAdmitted(false)
    await runTool('nft', ['-f', '-'], DELETE_TABLE)
  }
}
