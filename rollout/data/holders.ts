import { type NodeId, sha256 } from '../../protocol/index.ts'

/** `copy`: the repository's files, and a share of its key. `key`: only the share. */
export type HolderRole = 'copy' | 'key'

/** A key takes two shares, so it outlasts the owner and two more hosts. */
const SHARES = 4

/** Another host of the group that is up, or has not been down for long. */
export interface HolderCandidate {
  readonly node: NodeId
  readonly zone: string
  readonly role: HolderRole | undefined
  /** It is always on, and not drained. */
  readonly isSteady: boolean
  readonly hasRoom: boolean
  /** It could run the app, and so may have a share. */
  readonly isAdmitted: boolean
}

/** Spreads copies over the zones without one, and otherwise leaves them where they are. */
export function chooseHolders(
  repository: string,
  owner: { readonly zone: string },
  candidates: readonly HolderCandidate[],
  copies: number,
): Map<NodeId, HolderRole> {
  const lots = new Map(candidates.map(({ node }) => [node, sha256(Buffer.from(`${repository}${node}`))]))
  const chosen = new Map<NodeId, HolderRole>()
  const zones = [owner.zone]
  const addBest = (role: HolderRole, pool: readonly HolderCandidate[]): boolean => {
    const rank = (host: HolderCandidate): string =>
      [
        Number(!host.isSteady && host.role !== role),
        zones.filter(zone => zone === host.zone).length.toString(36),
        Number(host.role !== role),
        Number(!host.isAdmitted),
        lots.get(host.node),
      ].join()
    const ranked = pool.flatMap(host => (chosen.has(host.node) ? [] : [[rank(host), host] as const]))
    if (ranked.length === 0) return false
    const [, best] = ranked.reduce((a, b) => (a[0] <= b[0] ? a : b))
    chosen.set(best.node, role)
    zones.push(best.zone)
    return true
  }
  const [roomy, admitted] = [candidates.filter(host => host.hasRoom), candidates.filter(host => host.isAdmitted)]
  while (chosen.size < copies && addBest('copy', roomy));
  const shares = (): number => admitted.filter(({ node }) => chosen.has(node)).length
  while (copies > 0 && shares() < SHARES && addBest('key', admitted));
  return chosen
}
