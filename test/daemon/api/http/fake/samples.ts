import {
  type Address,
  type CheckupResult,
  type Digest,
  type Divergence,
  type Evidence,
  generateKeyPair,
  type HostPromiseView,
  type LayerDrift,
  type MemberView,
  type Millis,
  type NodeId,
  nodeIdOf,
  type Recovery,
  type RolloutStatusView,
} from '../../../../../protocol/index.ts'

export const nodeId = (): NodeId => nodeIdOf(generateKeyPair().publicKey)

export function member(name: string, change: Partial<MemberView> = {}): MemberView {
  return {
    id: nodeId(),
    name,
    addrs: ['/ip4/192.0.2.10/tcp/7946' as Address],
    status: 'alive',
    class: 'cloud',
    zone: 'z1',
    group: 'web',
    tags: {},
    epoch: 1,
    services: [],
    layers: [{ layer: 'app', digest: null, version: 'shop:v1', state: 'running', progress: 1 }],
    health: 'passing',
    reason: '',
    taint: [],
    drained: null,
    rttMs: 0.61,
    estimatedRttMs: 0.7,
    version: '0.1.0',
    since: 1_700_000_000_000 as Millis,
    ...change,
  }
}

export const keptPromise = (promise: string, change: Partial<HostPromiseView> = {}): HostPromiseView => ({
  promise,
  node: nodeId(),
  nodeName: 'beta',
  status: 'alive',
  state: 'kept',
  reason: '',
  kept: 0.9994,
  brokenAt: 1_700_000_000_000 as Millis,
  repairedAt: null,
  ...change,
})

export const IDLE: RolloutStatusView = {
  group: 'web',
  generation: 0,
  phase: 'idle',
  image: null,
  target: null,
  total: 0,
  ok: 0,
  failed: 0,
  pending: 0,
  permits: [],
  waves: [],
  reason: '',
}

/** The `GET /v1/checkup` response of a healthy host. */
export const CHECKUP: CheckupResult = {
  at: 1_700_000_000_000 as Millis,
  wall: 1_700_000_000_000 as Millis,
  disk: { path: '/var/lib/fleetd', used: 2 ** 30, quota: 2 ** 33, free: 2 ** 34, minFree: 2 ** 30 },
  healthScore: 0,
  damagedChunks: 0,
  links: 2,
  twin: null,
  peers: [],
}

const LOST = nodeIdOf(generateKeyPair().publicKey)
/** An unsigned ledger recovery statement for a group that has lost one voter. */
export const RECOVERED: Recovery = {
  group: 'web',
  epoch: 1_000_007,
  voters: [nodeIdOf(generateKeyPair().publicKey)],
  lost: [LOST],
  fenced: [LOST],
  members: [{ node: nodeIdOf(generateKeyPair().publicKey), zone: 'a' }],
  version: 8,
  generation: 4,
  nextToken: 1_000_009,
  targets: {},
  denied: [],
  at: 1_700_000_000_000 as Millis,
  reason: '',
}

/** The drift report of a layer that has an active hotfix and one modified file. */
export const KEPT: LayerDrift = {
  layer: 'app',
  image: 'ab'.repeat(32) as Digest,
  version: 'shop:v1',
  since: 1_700_000_000_000 as Millis,
  until: null,
  marks: [
    {
      why: 'hotfix',
      reason: 'ticket 812',
      by: 'cd'.repeat(32),
      at: 1_700_000_000_000 as Millis,
      due: 1_700_000_060_000 as Millis,
    },
  ],
  compared: {
    at: 1_700_000_000_000 as Millis,
    files: 3,
    bytes: 2048,
    total: 1,
    error: null,
    differences: [{ path: 'lib/prices.js', what: 'content' }],
  },
}

export const EVIDENCE: Evidence = {
  format: 'fleetd/evidence/1',
  node: nodeId(),
  name: 'alpha',
  layer: 'app',
  slot: 'a',
  version: 'shop:v1',
  image: KEPT.image!,
  at: 1_700_000_000_000 as Millis,
  cause: 'failed',
  reason: 'http 500',
  program: { state: 'backoff', reason: 'exit code 3' },
  health: { health: 'failing', reason: 'http 500' },
  log: 'listening\ncannot read prices',
  drift: { total: 1, differences: [{ path: 'lib/prices.js', what: 'content', content: 'eA==' }] },
}

/** Returns a divergence report in which one of three members runs an old image and one group's ledger is unreadable. */
export function divergenceFrom(id: NodeId, since = 1_700_000_000_000 as Millis): Divergence {
  const [digest, other] = ['ab', 'cd'].map(part => part.repeat(32) as Digest) as [Digest, Digest]
  const straggler = { node: id, name: 'alpha', digest: other, version: 'shop:v0', since }
  const running = [
    { digest, version: 'shop:v1', nodes: 2, since },
    { digest: other, version: 'shop:v0', nodes: 1, since: null },
  ]
  const layer = { group: 'web', layer: 'app', wanted: { digest, version: 'shop:v1' }, running }
  return { layers: [{ ...layer, stragglers: [{ ...straggler, reason: 'it is failed' }] }], unknown: ['db'] }
}
