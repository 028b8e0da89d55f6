import type { Logger } from 'pino'
import { assertMayPush } from '../../../protocol/index.ts'
import type { Audit } from '../../cluster/audit/index.ts'
import type { Pushes } from '../../images/tags/index.ts'
import type { ServerDeps } from '../deps.ts'
import { imagesInUse } from './in-use.ts'
import type { Registry } from './registry.ts'

/** Loads and starts the OCI registry if `--oci` is set. */
export async function serveRegistry(deps: ServerDeps, log: Logger): Promise<Registry | undefined> {
  const { config, dataDir } = deps.node
  if (config.oci === undefined) return undefined
  const { trust, audit } = deps.cluster
  const { store, images, pushes } = deps.images
  const { createRegistry } = await import('./index.ts')
  const registry = await createRegistry({
    store,
    images,
    pushes: auditedPushes(pushes, audit, 'a client of the registry'),
    expiry:
      config.ociKeep === undefined
        ? undefined
        : {
            keep: config.ociKeep,
            inUse: signal => imagesInUse(deps, signal),
            publish: auditedPushes(pushes, audit, '--oci-keep').publish,
          },
    directory: dataDir.path,
    log,
    node: trust.self,
    assertMayPush: () => assertMayPush(trust.demand(), trust.self),
  })
  const address = await registry.listen(config.oci)
  log.info({ address }, `the container registry is listening on ${address}`)
  return registry
}

/** Wraps `pushes` so that this registry's pushes and deletions are recorded in the audit log. */
const auditedPushes = (pushes: Pushes, audit: Audit, by: string): Pushes => ({
  ...pushes,
  async publish(push) {
    await pushes.publish(push)
    const { repository, reference, pushed } = push
    audit.note({
      kind: pushed === null ? 'image-removed' : 'image-added',
      subject: `${repository}:${reference}`,
      by,
      text: `${repository}:${reference} was ${pushed === null ? 'deleted from' : 'pushed to'} the fleet's registries here`,
      detail: pushed === null ? {} : { image: pushed.image },
    })
  },
})
