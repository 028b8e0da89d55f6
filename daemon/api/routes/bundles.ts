import type { Manifest } from '../../../protocol/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'

/** Routes that export and import bundles. The bundle code is loaded on first use. */
export function bundleHandlers(deps: ServerDeps) {
  const { trust, acceptPolicy, spread } = deps.cluster
  const { store, images, pushes, retention } = deps.images
  const { plans, rollouts, appPeers } = deps.rollouts
  const { labels } = deps.node
  const problemWith = async ({ kind, release }: Manifest, signal: AbortSignal): Promise<string | null> => {
    if (release === undefined) return null
    const question = { layer: release.layer, kind, release, restart: false }
    return (await appPeers.preflight(deps.cluster.network.self, question, signal)).problem
  }
  const bundleDeps = {
    store,
    trust,
    images,
    pushes,
    plans,
    retention,
    rollouts,
    acceptPolicy,
    spread,
    labels,
    problemWith,
  }
  return {
    async 'GET /v1/images/:ref/bundle'({ params, query }) {
      const { exportImage, formatFor } = await import('../../images/bundles/index.ts')
      const since = query.since === undefined ? undefined : images.resolve(query.since)
      const image = images.resolve(params.ref)
      const auto = formatFor(image, deps.cluster.members()?.members() ?? [], !deps.node.dataDir.acceptsReleases)
      const format = { 1: 1, 2: 2, auto } as const
      return exportImage(bundleDeps, image, { since, withPlan: query.plan === 'true', format: format[query.format] })
    },
    async 'POST /v1/images/import'({ body }, update, signal) {
      const { importImage } = await import('../../images/bundles/index.ts')
      return importImage(bundleDeps, body.path, { signal, onProgress: update })
    },
  } satisfies Partial<ApiHandlers>
}
