// The kernel translates a flow once. A UDP client that keeps sending from one port would stay with a stopped instance
// forever, and an unanswered TCP connection would pass that instance on to the next one from its port, for two minutes.
// Deleting the flow makes the kernel choose again.
import { inSubnet, ipNumber, type Subnet } from '../../../protocol/input/ipv4.ts'
import type { PortForward } from '../drivers/index.ts'
import { runTool } from './tools.ts'

const FLOW = /\bdst=(\S+) sport=\d+ dport=(\d+) .*?\bsrc=(\S+) /

export interface FlowTargets {
  readonly range: Subnet
  /** The instances that get new connections. */
  readonly instances: readonly string[]
  readonly forwards: readonly PortForward[]
  readonly hostAddresses: readonly string[]
}

/** Returns conntrack's filters for the flows in its `listing` that no longer lead where a new one would. */
export function staleFlows(listing: string, { range, instances, forwards, hostAddresses }: FlowTargets): string[] {
  const live = new Set(instances)
  const filters = listing.split('\n').flatMap(line => {
    const [, to, port, answeredBy] = FLOW.exec(line) ?? []
    if (to === undefined || answeredBy === undefined || live.has(answeredBy)) return []
    if (to !== answeredBy) return inSubnet(range, ipNumber(answeredBy)) ? `--dst-nat --reply-src ${answeredBy}` : []
    const isPublished = forwards.some(
      ({ protocol, first, count }) => protocol === 'udp' && Number(port) >= first && Number(port) < first + count,
    )
    return isPublished && hostAddresses.includes(to) ? `--reply-src ${to} --orig-port-dst ${port}` : []
  })
  return [...new Set(filters)]
}

export async function dropStaleFlows(targets: FlowTargets): Promise<void> {
  for (const [kind, forwards] of [
    [['-p', 'tcp', '--state', 'SYN_SENT'], []],
    [['-p', 'udp'], targets.forwards],
  ] as const) {
    const listing = await runTool('conntrack', ['-L', ...kind])
    // This fails if the flow has expired meanwhile.
    for (const filter of staleFlows(listing, { ...targets, forwards }))
      await runTool('conntrack', ['-D', ...kind, ...filter.split(' ')]).catch(() => undefined)
  }
}
