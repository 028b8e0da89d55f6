import {
  authorityFrom,
  type Digest,
  type KeyPair,
  keyPairFromSeed,
  millis,
  NO_GATES,
  type NodeId,
  nodeIdOf,
  ORDER,
  type Order,
  PLAN,
  type Plan,
  POLICY,
  type Statement,
  sha256,
  sign,
} from '../../../protocol/index.ts'

// Keys, images and plans. Signing is slow, so plans are cached across schedules.

export const EPOCH_START = 1_700_000_000_000
const DAY = 86_400_000
const key = (fill: number): KeyPair => keyPairFromSeed(new Uint8Array(32).fill(fill))

export const NODES: readonly NodeId[] = Array.from({ length: 9 }, (_, index) =>
  nodeIdOf(key(40 + index).publicKey),
).sort()
/** Returns `count` deterministic node IDs, sorted. */
export function nodesOf(count: number): readonly NodeId[] {
  if (count <= NODES.length) return NODES.slice(0, count)
  const seed = (at: number): Uint8Array => Buffer.from(sha256(Buffer.from(`host ${at}`)), 'hex')
  return Array.from({ length: count }, (_, at) => nodeIdOf(keyPairFromSeed(seed(at)).publicKey)).sort()
}
export const OPERATORS = [key(9), key(10)] as const
const STRANGER = key(11)
export const V1 = sha256(Buffer.from('v1'))
export const V2 = sha256(Buffer.from('v2'))
export const STACK_APPS = ['shop-db', 'shop-api', 'shop-web', 'shop-worker']
const IMAGES = new Map(
  ['app', 'base', 'api', 'db', ...STACK_APPS].map(layer => [
    layer,
    [1, 2, 3, 4].map(version => sha256(Buffer.from(`${layer === 'app' ? '' : layer}v${version}`))),
  ]),
)
/** Returns the image digests of versions 1 to 4 of a layer. For `app`, the first two are `V1` and `V2`. */
export const imagesOf = (layer: string): readonly Digest[] => IMAGES.get(layer)!
const VERSIONS = new Map([...IMAGES.values()].flatMap(images => images.map((image, index) => [image, index + 1])))
export const versionOf = (image: Digest): number => VERSIONS.get(image) ?? 0
/** The highest `maxUnavailable` that the policy allows in a plan. */
export const POLICY_BUDGET = 2

const policy = sign(
  POLICY,
  '',
  millis(EPOCH_START),
  {
    version: 1,
    previous: null,
    operators: OPERATORS.map(({ publicKey }) => publicKey),
    threshold: 2,
    publishers: [],
    groups: { web: { genesisVoters: NODES.slice(0, 1), maxUnavailable: POLICY_BUDGET } },
    nonce: 1,
  },
  OPERATORS,
)
export const AUTHORITY = authorityFrom([policy.bytes])

/** The plan fields that vary between schedules. */
export interface Shape
  extends Pick<Plan, 'placement' | 'assignment' | 'onFailure' | 'preDeploy' | 'allowDataLoss' | 'stack'>,
    Partial<Pick<Plan, 'waves' | 'soak' | 'analysis' | 'progressDeadline'>> {
  readonly hosts: number
  readonly k: number
  readonly canary: number
  readonly maxFailed: number
  readonly generation: number
  readonly image: Digest
  readonly previous: Digest | null
  readonly force: boolean
  /** When the plan expires, in milliseconds from the start of the simulation. The default is one day. */
  readonly notAfter?: number
  readonly group?: string
  /** How long an updated host must stay healthy. The default is 100 ms. */
  readonly minHealthy?: number
  readonly reason?: string
  readonly layer?: string
  /** The hosts to update. The default is the first `hosts` nodes. */
  readonly roster?: NodeId[]
  readonly select?: [string, string][]
}

const bodyOf = ({ hosts, k, notAfter, group, reason, minHealthy = 100, ...rest }: Shape): Plan => ({
  ...NO_GATES,
  layer: 'app',
  roster: [...nodesOf(hosts)],
  ...rest,
  group: group ?? 'web',
  version: `shop:v${versionOf(rest.image)}`,
  strategy: rest.canary > 0 ? 'canary' : rest.waves?.length ? 'waves' : 'rolling',
  maxUnavailable: k,
  minHealthy,
  deadline: minHealthy + 1_400,
  notAfter: millis(EPOCH_START + (notAfter ?? DAY)),
  reason: reason ?? 'simulated',
})

const MAX_CACHED_PLANS = 20_000
const signed = new Map<string, Statement<Plan>>()
/** A plan signed by both operators, unless `by` names another signer. */
export function planOf(shape: Shape, by: 'operators' | 'one-operator' | 'stranger' = 'operators'): Statement<Plan> {
  const name = JSON.stringify([shape, by])
  let plan = signed.get(name)
  if (plan === undefined) {
    const keys = by === 'operators' ? OPERATORS : by === 'stranger' ? [STRANGER] : [OPERATORS[0]]
    plan = sign(PLAN, AUTHORITY.fleet, millis(EPOCH_START), bodyOf(shape), keys)
    if (signed.size === MAX_CACHED_PLANS) signed.clear()
    signed.set(name, plan)
  }
  return plan
}

const orders = new Map<string, Statement<Order>>()
/** Signs an operator order. `serial` offsets the signing time, to make each order in a schedule unique. */
export function orderOf(body: Order, serial: number, by: 'operator' | 'stranger' = 'operator'): Statement<Order> {
  const name = `${body.group} ${body.verb} ${body.generation} ${body.node} ${serial} ${by}`
  let order = orders.get(name)
  if (order === undefined) {
    const keys = [by === 'operator' ? OPERATORS[0] : STRANGER]
    order = sign(ORDER, AUTHORITY.fleet, millis(EPOCH_START + serial), body, keys)
    if (orders.size === MAX_CACHED_PLANS) orders.clear()
    orders.set(name, order)
  }
  return order
}
