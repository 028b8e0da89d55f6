import type { Digest, LayerStatus, Millis, NodeId } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../ledger/value.ts'

/** A member and the images that it reports running. */
export interface MemberImages {
  readonly id: NodeId
  readonly name: string
  readonly status: string
  readonly layers: readonly Pick<LayerStatus, 'layer' | 'digest' | 'version' | 'settingsChanged'>[]
}

/** A member that does not run what its group's ledger says. */
export interface Straggler {
  readonly node: NodeId
  readonly name: string
  readonly digest: Digest | null
  readonly version: string | null
  /** When the member's image became outdated; null if that is no longer in the ledger's history. */
  readonly since: Millis | null
  readonly reason: string
}

/** The actual and the target images of one layer across a group. */
export interface LayerDivergence {
  readonly group: string
  readonly layer: string
  /** The target from the last finished generation, if any. */
  readonly wanted: { readonly digest: Digest; readonly version: string | null } | null
  /** The images in use, most common first. */
  readonly running: readonly {
    readonly digest: Digest | null
    readonly version: string | null
    readonly nodes: number
    /** When the image was last rolled out; null if that is no longer in the ledger's history. */
    readonly since: Millis | null
  }[]
  readonly stragglers: readonly Straggler[]
}

/**
 * Compares the images that members report with the ledger's targets. During a rollout both the old and the new image
 * are accepted. Members that left are ignored; failed members are compared by their last report.
 */
export function divergenceOf(value: LedgerValue, members: readonly MemberImages[]): LayerDivergence[] {
  const present = members.filter(({ status }) => status !== 'left')
  const names = new Set([
    ...Object.keys(value.targets),
    ...present.flatMap(member => member.layers.map(({ layer }) => layer)),
  ])
  return [...names].sort().map(layer => {
    const wanted = value.targets[layer] ?? null
    const brought = value.history.findLast(
      past => past.layer === layer && past.image === wanted && (past.end === null || past.end.phase === 'done'),
    )
    const since = (image: Digest | null): Millis | null =>
      value.history.findLast(past => past.layer === layer && past.image === image)?.since ?? null
    const coming = imageUnderWay(value, layer)
    const counts = new Map<Digest | null, { version: string | null; nodes: number }>()
    const stragglers: Straggler[] = []
    for (const member of present) {
      const status = member.layers.find(each => each.layer === layer)
      if (status === undefined) continue
      const { digest, version } = status
      const count = counts.get(digest)
      counts.set(digest, { version: version ?? count?.version ?? null, nodes: (count?.nodes ?? 0) + 1 })
      if (wanted === null || digest === wanted || (digest !== null && digest === coming)) {
        const reason = `its configured run settings have changed; apply them with "fleetctl restart ${layer}"`
        if (status.settingsChanged === true)
          stragglers.push({ node: member.id, name: member.name, digest, version, since: null, reason })
        continue
      }
      stragglers.push({
        ...{ node: member.id, name: member.name, digest, version },
        since: brought === undefined ? null : (brought.end?.at ?? value.progressAt),
        reason: reasonOf(value, member, digest),
      })
    }
    return {
      ...{ group: value.group, layer },
      wanted: wanted === null ? null : { digest: wanted, version: brought?.version ?? null },
      running: [...counts]
        .map(([digest, { version, nodes }]) => ({ digest, version, nodes, since: since(digest) }))
        .sort((a, b) => b.nodes - a.nodes || ((a.digest ?? '') < (b.digest ?? '') ? -1 : 1)),
      stragglers,
    }
  })
}

/** The image that an unfinished generation is rolling out to this layer. */
function imageUnderWay(value: LedgerValue, layer: string): Digest | null {
  const newest = value.history.at(-1)
  const over = value.phase === 'done' || value.phase === 'rolled-back' || value.phase === 'idle'
  return newest !== undefined && newest.layer === layer && !over ? newest.image : null
}

function reasonOf(value: LedgerValue, { id, status }: MemberImages, digest: Digest | null): string {
  const permit = value.permits.find(({ node }) => node === id)
  if (value.fenced.includes(id)) return 'the node was written off; it must rejoin as a new node'
  if (status !== 'alive' && status !== 'suspect') return `it is ${status}`
  if (permit !== undefined) return `the node is being updated under permit ${permit.token}`
  if (digest === null) return 'its slot is empty'
  if (value.denied.includes(digest)) return 'the node runs an image that failed a rollout in its group'
  return 'the node missed the rollout; run "fleetctl rollout explain" to see why'
}
