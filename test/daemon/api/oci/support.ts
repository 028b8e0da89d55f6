import { createHash, randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExpiryPolicy } from '../../../../daemon/api/oci/expiry.ts'
import { createRegistry, type Registry } from '../../../../daemon/api/oci/index.ts'
import { UPLOAD_LIMITS, type UploadLimits } from '../../../../daemon/api/oci/uploads.ts'
import { createImages, type Images } from '../../../../daemon/images/index.ts'
import { createReplicator, type Replicator } from '../../../../daemon/images/replicas/index.ts'
import { createPushes, PUSH_REPLICAS, type Pushes } from '../../../../daemon/images/tags/index.ts'
import { dispatchEvents } from '../../../../daemon/network/gossip/events-topic.ts'
import type { Network } from '../../../../daemon/network/index.ts'
import {
  type Authority,
  assertMayPush,
  millis,
  type NodeId,
  type Policy,
  seededRandom,
  sign,
} from '../../../../protocol/index.ts'
import { type Hold, type ImageStore, openStore } from '../../../../rollout/index.ts'
import { fleet, node as newNode, type TestFleet } from '../../../protocol/fleet.ts'
import { createMemoryHub, type MemoryHub } from '../../../support/memory-network.ts'
import { member } from '../../host/handlers/support.ts'
import { unthrottled } from '../../images/transfer/support.ts'
import { admissionOf, quiet } from '../../network/support.ts'

/** A test fleet in which every node runs an OCI registry. The network is in memory, and storage is on disk. */
export interface RegistryWorld {
  readonly hub: MemoryHub
  readonly of: TestFleet
  readonly nodes: readonly RegistryNode[]
  /** Recomputes replica placement. */
  settle(): void
  /** Removes the node from the fleet. */
  kill(node: RegistryNode): void
  /**
   * Simulates a restart: gives the node a new registry, and releases the chunks that the old registry was protecting
   * from garbage collection.
   */
  restartRegistry(node: RegistryNode): Promise<RegistryNode>
  /** Replaces the fleet's policy and revocations. */
  changeAuthority(authority: Authority): void
  close(): Promise<void>
}

export interface RegistryNode {
  readonly id: NodeId
  readonly key: ReturnType<typeof newNode>['key']
  readonly certificate: Uint8Array
  readonly network: Network
  readonly store: ImageStore
  readonly images: Images
  readonly pushes: Pushes
  readonly replicator: Replicator
  readonly directory: string
  readonly registry: Registry
}

export async function registryWorld(
  count: number,
  options: {
    policy?: Partial<Policy>
    limits?: Partial<UploadLimits>
    copies?: boolean
    expiry?: Omit<ExpiryPolicy, 'publish'>
  } = {},
): Promise<RegistryWorld> {
  const dir = await mkdtemp(join(tmpdir(), 'fleetd-oci-'))
  const hub = createMemoryHub()
  const of = fleet(undefined, options.policy)
  let authority = of.authority
  const now = () => millis(Math.max(Date.now(), Date.UTC(2030, 0, 1)))
  const alive = new Set<NodeId>()
  const nodes: RegistryNode[] = []
  const holds = new Map<NodeId, Hold[]>()
  const registryOf = (node: Pick<RegistryNode, 'id' | 'directory' | 'store' | 'images' | 'pushes'>) => {
    const own: Hold[] = []
    holds.set(node.id, own)
    return createRegistry({
      ...node,
      store: { ...node.store, hold: () => own[own.push(node.store.hold()) - 1]! },
      node: node.id,
      assertMayPush: () => assertMayPush(authority, node.id),
      expiry: options.expiry && { ...options.expiry, publish: node.pushes.publish },
      limits: { ...UPLOAD_LIMITS, ...options.limits },
      log: quiet,
    })
  }

  for (let index = 0; index < count; index++) {
    const { key, id, certificate } = newNode(of)
    const network = hub.createNetwork({ key, admission: admissionOf(key, 'fleet') })
    const values = new Map<string, Uint8Array>()
    const db = {
      get: async (name: string) => values.get(name),
      put: async (name: string, value: Uint8Array) => void values.set(name, value),
      del: async (name: string) => void values.delete(name),
      list: async (prefix: string) =>
        [...values]
          .filter(([name]) => name.startsWith(prefix))
          .map(([name, value]): [string, Uint8Array] => [name.slice(prefix.length), value]),
    }
    const random = seededRandom(index + 1)
    const directory = join(dir, String(index))
    const store = await openStore(directory, db)
    const images: Images = createImages({
      store,
      network,
      throttle: { up: unthrottled, down: unthrottled },
      isNear: () => true,
      isSeed: () => false,
      knowsPatches: () => true,
      now,
      random,
      log: quiet,
      groupSize: () => 2,
      providers: image => replicator.holders(image).filter(holder => holder !== id && alive.has(holder)),
      endorsed: () => false,
      vouched: image => pushes.naming(image).length > 0,
      tagged: () => undefined,
      onServableChange: () => undefined,
      during: (_image, work) => work(),
      makeRoomBeside: async () => undefined,
    })
    const pushes: Pushes = await createPushes({
      network,
      trust: {
        authority: () => authority,
        demand: () => authority,
        sign: (kind, body) => sign(kind, of.id, now(), body, [key]),
        credentials: () => ({ fleet: of.id, certificate }),
      },
      db,
      polled: peers => peers,
      now,
      latest: now,
      random,
      log: quiet,
      onChange: () => replicator.consider(),
    })
    const replicator: Replicator = createReplicator({
      self: id,
      wanted: () =>
        pushes.live().map(({ body: { pushed, repository, node } }) => ({
          image: pushed.image,
          name: repository,
          copies: options.copies === false ? 0 : PUSH_REPLICAS,
          origin: node,
        })),
      images,
      has: store.has,
      hasRoom: async () => true,
      members: () => [...alive].map(each => member('', { id: each })),
      now,
      log: quiet,
      onChange: () => undefined,
    })
    const registry = await registryOf({ id, directory, store, images, pushes })
    await network.start({
      linkUp: pushes.linkUp,
      linkDown: () => undefined,
      frame: () => undefined,
      heard: () => undefined,
      discovered: () => undefined,
      gossip: (_topic, message) => dispatchEvents(message, { push: pushes.gossip }),
    })
    alive.add(id)
    nodes.push({ id, key, certificate, network, store, images, pushes, replicator, directory, registry })
  }
  for (const [index, { network }] of nodes.entries())
    for (const other of nodes.slice(0, index))
      await network.connect(other.id, other.network.addresses(), AbortSignal.timeout(5_000))

  return {
    hub,
    of,
    nodes,
    settle() {
      for (const node of nodes) if (alive.has(node.id)) node.replicator.consider()
    },
    kill(node) {
      alive.delete(node.id)
      hub.kill(node.id)
    },
    async restartRegistry(node) {
      await node.registry.close()
      for (const hold of holds.get(node.id)!) hold.release()
      return Object.assign(node, { registry: await registryOf(node) })
    },
    changeAuthority(next) {
      authority = next
    },
    async close() {
      for (const node of nodes) {
        await node.registry.close()
        await node.replicator.stop()
        await node.pushes.stop()
        await node.images.stop()
        await node.store.close()
        if (alive.has(node.id)) await node.network.stop()
      }
      // Retry the removal, because a chunk write may still be in progress.
      await rm(dir, { recursive: true, force: true, maxRetries: 10 })
    },
  }
}

export const digestOf = (bytes: Uint8Array): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`

/** Sends a request as a registry client would. */
export async function ask(
  node: Pick<RegistryNode, 'registry'>,
  method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE',
  url: string,
  options: { body?: Uint8Array | string; headers?: Record<string, string> } = {},
) {
  const { statusCode, headers, rawPayload } = await node.registry.app.inject({
    method,
    url,
    headers: options.headers ?? {},
    ...(options.body === undefined
      ? {}
      : { payload: typeof options.body === 'string' ? options.body : Buffer.from(options.body) }),
  })
  const text = rawPayload.toString()
  return {
    status: statusCode,
    headers: headers as Record<string, string | undefined>,
    bytes: rawPayload as Uint8Array,
    json: () => JSON.parse(text),
    /** Returns the code of the first OCI error in the response body. */
    code: (): string | undefined => (JSON.parse(text) as { errors?: { code: string }[] }).errors?.[0]?.code,
  }
}

export async function pushBlob(node: RegistryNode, repository: string, bytes: Uint8Array): Promise<string> {
  const digest = digestOf(bytes)
  const { status, bytes: answer } = await ask(node, 'POST', `/v2/${repository}/blobs/uploads/?digest=${digest}`, {
    body: bytes,
    headers: { 'content-type': 'application/octet-stream' },
  })
  if (status !== 201) throw new Error(`a blob was answered with ${status}: ${Buffer.from(answer)}`)
  return digest
}

export const OCI_MANIFEST = 'application/vnd.oci.image.manifest.v1+json'
export const OCI_INDEX = 'application/vnd.oci.image.index.v1+json'

export interface TestImage {
  readonly config: Uint8Array
  readonly layers: readonly Uint8Array[]
  readonly manifest: Uint8Array
  readonly digest: string
}

/** A container image with layers of random bytes. */
export function testImage(sizes: readonly number[], extra: Record<string, unknown> = {}): TestImage {
  const layers = sizes.map(size => randomBytes(size))
  return imageOf(layers, extra)
}

export function imageOf(layers: readonly Uint8Array[], extra: Record<string, unknown> = {}): TestImage {
  const config = Buffer.from(
    JSON.stringify({ architecture: 'amd64', os: 'linux', salt: randomBytes(8).toString('hex') }),
  )
  const describe = (mediaType: string, bytes: Uint8Array) => ({
    mediaType,
    digest: digestOf(bytes),
    size: bytes.byteLength,
  })
  const manifest = Buffer.from(
    JSON.stringify({
      schemaVersion: 2,
      mediaType: OCI_MANIFEST,
      config: describe('application/vnd.oci.image.config.v1+json', config),
      layers: layers.map(layer => describe('application/vnd.oci.image.layer.v1.tar', layer)),
      ...extra,
    }),
  )
  return { config, layers, manifest, digest: digestOf(manifest) }
}

export const putManifest = (
  node: RegistryNode,
  repository: string,
  reference: string,
  manifest: Uint8Array,
  type = OCI_MANIFEST,
) => ask(node, 'PUT', `/v2/${repository}/manifests/${reference}`, { body: manifest, headers: { 'content-type': type } })

/** Pushes blobs and manifest, as a client does. */
export async function pushImage(node: RegistryNode, repository: string, tag: string, image: TestImage): Promise<void> {
  for (const blob of [image.config, ...image.layers]) await pushBlob(node, repository, blob)
  const { status, bytes } = await putManifest(node, repository, tag, image.manifest)
  if (status !== 201) throw new Error(`the manifest was answered with ${status}: ${Buffer.from(bytes)}`)
}
