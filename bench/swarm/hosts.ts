import { createWorld, type Host } from '../../test/support/netns.ts'

export interface Node {
  readonly host: Host
  readonly address: string
}

export interface Hosts {
  readonly seed: Node
  readonly receivers: readonly Node[]
  close(): void
}

/** Creates a seed and its receivers on one LAN. Each host's link is limited to `mbit` Mbit/s in each direction. */
export function createHosts(receivers: number, mbit = 32): Hosts {
  const world = createWorld()
  try {
    const lan = world.lan()
    const nodes = Array.from({ length: receivers + 1 }, (_, index): Node => {
      const host = world.host(`n${index}`)
      const address = `10.9.0.${index + 1}`
      host.plug(lan, 'eth0', [`${address}/24`])
      host.rateBothWays('eth0', `${mbit}mbit`)
      return { host, address }
    })
    return { seed: nodes[0]!, receivers: nodes.slice(1), close: world.close }
  } catch (error) {
    world.close()
    throw error
  }
}

/** Returns the total bytes that a host has sent and received, including packet headers. */
export function passedBytes({ host }: Node): number {
  const [sent, received] = ['tx_bytes', 'rx_bytes'].map(name =>
    Number(host.run('cat', `/sys/class/net/eth0/statistics/${name}`)),
  )
  return sent! + received!
}

/**
 * Emulates segmentation offload by passing a host's packets through its traffic shapers in batches of 16. Rates and
 * header accounting are unchanged, but emulating the links takes a third of the CPU time, leaving more for the hosts.
 */
export function offload({ host }: Node): void {
  // A batch must fit in the shaper's burst size, or the shaper splits it again (tc-tbf(8)).
  host.run('ip', 'link', 'set', 'eth0', 'gso_max_segs', '16')
}

/**
 * Returns the bytes that a host has sent, including all packet headers. Reads the traffic shaper's counter, because the
 * interface counts only one header per offloaded batch.
 */
export function sentBytes({ host }: Node): number {
  const [shaper] = JSON.parse(host.run('tc', '-s', '-j', 'qdisc', 'show', 'dev', 'eth0')) as [{ bytes: number }]
  return shaper.bytes
}
