import {
  causeText,
  type Digest,
  type Divergence,
  type LayerStatus,
  type Millis,
  type NodeId,
  type Standing,
} from '../../../protocol/index.ts'
import { isOver } from '../../ledger/rules/stages.ts'
import type { AppState } from '../../ledger/state/value.ts'

/** A member that has a layer or should have it. */
export interface LayerHost {
  readonly member: { readonly id: NodeId; readonly name: string }
  readonly layer: Pick<LayerStatus, 'digest' | 'version' | 'settingsChanged' | 'wholeHost'> | undefined
  /** Why the member does not run the target image. */
  readonly standing?: Standing | undefined
}

/** The actual and the target images of one layer across a group. */
export type LayerDivergence = Divergence['layers'][number]

/**
 * Compares the images that members report with a layer's target. During a rollout, neither the old nor the new image
 * counts as divergent. For a failed member, the last reported image is used.
 */
export function divergenceOf(app: AppState, hosts: readonly LayerHost[]): LayerDivergence {
  const { layer } = app
  const wanted = app.target?.image ?? null
  const targetRollout = app.history.findLast(
    past => past.image === wanted && (past.end === null || past.end.phase === 'done'),
  )
  const newest = app.history.at(-1)
  const accepted = [wanted, ...(newest !== undefined && !isOver(app.phase) ? [newest.image] : [])]
  const since = targetRollout === undefined ? null : (targetRollout.end?.at ?? app.progressAt)
  const stragglers = hosts.flatMap(({ member, layer: status, standing }): LayerDivergence['stragglers'] => {
    const host = {
      node: member.id,
      name: member.name,
      digest: status?.digest ?? null,
      version: status?.version ?? null,
    }
    if (standing !== undefined && standing.state !== 'unselected' && !accepted.includes(host.digest))
      return [{ ...host, since, ...standing }]
    const reason = causeText({ code: 'settings-changed', layer })
    return status?.settingsChanged === true ? [{ ...host, since: null, reason }] : []
  })
  return {
    group: app.group,
    layer,
    wanted: wanted === null ? null : { digest: wanted, version: targetRollout?.version ?? null },
    running: runningOf(app, hosts),
    stragglers,
    unselected: hosts.filter(({ standing }) => standing?.state === 'unselected').length,
    ...(hosts.some(({ layer }) => layer?.wholeHost) && { wholeHost: true }),
  }
}

/** Counts the images in use, most common first. */
function runningOf({ history }: AppState, hosts: readonly LayerHost[]): LayerDivergence['running'] {
  const counts = new Map<Digest | null, { version: string | null; nodes: number }>()
  for (const { digest, version } of hosts.flatMap(({ layer }) => layer ?? [])) {
    const count = counts.get(digest)
    counts.set(digest, { version: version ?? count?.version ?? null, nodes: (count?.nodes ?? 0) + 1 })
  }
  const since = (image: Digest | null): Millis | null => history.findLast(past => past.image === image)?.since ?? null
  return [...counts]
    .map(([digest, { version, nodes }]) => ({ digest, version, nodes, since: since(digest) }))
    .sort((a, b) => b.nodes - a.nodes || ((a.digest ?? '') < (b.digest ?? '') ? -1 : 1))
}
