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

/** A seed and its receivers on one LAN, each behind a link of so many Mbit/s each way. */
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

/** Bytes that have left a host or come in since it was made, with all headers. */
export function passedBytes({ host }: Node): number {
  const [sent, received] = ['tx_bytes', 'rx_bytes'].map(name =>
    Number(host.run('cat', `/sys/class/net/eth0/statistics/${name}`)),
  )
  return sent! + received!
}

/**
 * Has a host's packets pass its shapers sixteen at a time, as network cards with segmentation offload take them. Rate and headers count as
 * before; the kernel, which plays every link on the processors that the hosts need, has a third of the work.
 */
export function offload({ host }: Node): void {
  // Fewer than the shaper's burst holds, or it would cut them apart again (tc-tbf(8)).
  host.run('ip', 'link', 'set', 'eth0', 'gso_max_segs', '16')
}

/** Bytes that have left a host since it was made, with the headers of every packet: the interface's own count has one for all that pass together. */
export function sentBytes({ host }: Node): number {
  const [shaper] = JSON.parse(host.run('tc', '-s', '-j', 'qdisc', 'show', 'dev', 'eth0')) as [{ bytes: number }]
  return shaper.bytes
}
