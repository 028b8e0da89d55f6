import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { AGENT_LAYER, agentImageProblem, backoffMs, type Digest } from '../../../protocol/index.ts'
import { appsOf, isArriving, isOver, isPlaced } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { pause } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { PINNED_SETTINGS, readPins } from '../../host/drivers/index.ts'
import type { AppPeers } from '../apps/peers.ts'
import { selectorOf } from '../apps/selector.ts'
import type { ObservedLedgers } from './init.ts'

/**
 * The backoff range for retrying a manifest fetch. Early attempts can fail because gossip about who has a new image
 * takes a moment to arrive.
 */
const RETRY_MS = { first: 50, last: 10_000 }

/** Creates a layer when the group's ledger names a release or a fleetd image that this host should run. */
export interface ReleaseLayers {
  observe(ledgers: ObservedLedgers): void
  stop(): Promise<void>
}

export interface ReleaseLayersInit {
  readonly peers: Pick<AppPeers, 'manifest'>
  readonly acceptsReleases: boolean
  /** The host has the built-in agent layer. */
  readonly hasAgent: boolean
  readonly has: (layer: string) => boolean
  readonly create: (layer: string) => Promise<void>
}

export function createReleaseLayers({ network, labels, log }: NodeContext, init: ReleaseLayersInit): ReleaseLayers {
  const { peers, has, create } = init
  const node = network.self
  const isAgent = (layer: string): boolean => init.hasAgent && layer === AGENT_LAYER
  /** The layers waiting to be created, each with its target image and a controller that cancels its retry loop. */
  const pending = new Map<string, { readonly image: Digest; readonly cancel: AbortController }>()
  const enqueue = createSerialQueue()
  /**
   * The layers that the group expects this host to run, because a plan lists the host or a replica is assigned to it.
   */
  const named = new Set<string>()
  let isStopped = false

  /**
   * Tries to create the layer for an image. Returns false if the caller should retry, for example because the release
   * does not select this host's tags yet.
   */
  async function attempt(layer: string, image: Digest, signal: AbortSignal): Promise<boolean> {
    const manifest = await peers.manifest(image, signal)
    if (manifest === undefined) return false
    const { release } = manifest
    if (isAgent(layer)) {
      if (agentImageProblem(manifest, process.arch) !== undefined) return true
    } else {
      if (release?.layer !== layer) return true
      if (!named.has(layer) && (release.undeploy !== undefined || !(await selectorOf(release))(labels().tags)))
        return false
    }
    await enqueue(async () => (signal.aborted || has(layer) ? undefined : create(layer)))
    return true
  }

  async function retryUntilCreated(layer: string, image: Digest, signal: AbortSignal): Promise<void> {
    for (let retries = 0; !signal.aborted; retries++) {
      try {
        if (await attempt(layer, image, signal)) return
      } catch (error) {
        log.error({ err: error, layer }, `failed to create layer ${layer} for a deployed release; retrying`)
      }
      await pause(backoffMs(RETRY_MS, retries), signal)
    }
  }

  function want(images: ReadonlyMap<string, Digest>): void {
    for (const [layer, { image, cancel }] of pending) {
      if (images.get(layer) === image) continue
      cancel.abort()
      pending.delete(layer)
    }
    for (const [layer, image] of images) {
      if (has(layer) || pending.has(layer) || !(init.acceptsReleases || isAgent(layer))) continue
      const cancel = new AbortController()
      pending.set(layer, { image, cancel })
      void retryUntilCreated(layer, image, cancel.signal)
    }
  }

  return {
    observe({ all, of }) {
      const images = new Map<string, Digest>()
      named.clear()
      const apps = all.flatMap(ledger => appsOf(ledger.value, ledger.plans).filter(({ layer }) => of(layer) === ledger))
      for (const app of apps) {
        const { plans, host } = of(app.layer)!
        const plan = isOver(app.phase) ? undefined : plans(app.plan!)?.body
        if (plan?.roster.includes(node) || app.assignment?.includes(node) || isArriving(app, node)) named.add(app.layer)
        if (plan?.roster.includes(node)) images.set(app.layer, plan.image)
        else if (app.target !== null && (host === undefined || isPlaced(app, node, host) || isArriving(app, node)))
          images.set(app.layer, app.target.image)
      }
      if (!isStopped) want(images)
    },
    async stop() {
      isStopped = true
      want(new Map())
      await enqueue(async () => undefined)
    },
  }
}

/**
 * Lists the layers under `root` that have an app release installed. They are found on disk because their programs start
 * with the daemon, before it has read any ledger.
 */
export async function storedReleaseLayers(root: string): Promise<string[]> {
  const found: string[] = []
  for (const name of await readdir(root).catch(() => [])) {
    const pins = await readPins(join(root, name, PINNED_SETTINGS))
    if ([...pins.values()].some(({ workload }) => workload.fromRelease)) found.push(name)
  }
  return found
}
