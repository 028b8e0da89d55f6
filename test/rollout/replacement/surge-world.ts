import {
  type Digest,
  keyPairFromSeed,
  type Millis,
  millis,
  type NodeId,
  nodeIdOf,
  type Plan,
  type Statement,
  seededRandom,
} from '../../../protocol/index.ts'
import {
  type apply,
  createReplacement,
  type Intent,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  type Replacement,
  type ReplacementEffect,
  type ReplacementInput,
  SURGE,
} from '../../../rollout/index.ts'
import { knownPlans } from '../ledger/fixtures.ts'
import { attempt, ledgerWith, view } from '../ledger/formats.ts'

// Simulates a cloud whose hosts launch their successors, with the real replacement machine and reducer on a virtual
// clock. A daemon can crash at any effect. Disk state survives until the host is terminated.

export interface Instance {
  readonly node: NodeId
  readonly image: Digest
  readonly replaces: Instance | null
  /** The time at which the instance's program starts responding. */
  readonly booted: number
  machine: Replacement
  intent: Intent | null
  /** The launch record, persisted before the call to the cloud. */
  launch: { instance: Instance | null } | null
  drained: boolean
  /** Whether the instance's daemon is running. */
  up: boolean
  life: number
  /** The instance has not been terminated. */
  exists: boolean
  left: boolean
}

export interface Cloud {
  readonly instances: Instance[]
  readonly violations: string[]
  value: LedgerValue
  /** The newest rollout in `value`. */
  rollout: ReturnType<typeof view>
  now: Millis
  crash: number
  /** The lowest number of instances that have been serving at once. */
  fewest: number
  /** The highest number of instances that have existed at once. */
  most: number
  submit(plan: Statement<Plan>): void
  act(action: LedgerAction): ReturnType<typeof apply>
  serving(): Instance[]
  run(done: () => boolean, seconds: number): boolean
}

export function createCloud(
  count: number,
  seed: number,
  initial: Digest,
  healthy: (image: Digest, made: number) => boolean,
  /** Injects a bug: a successor counts as healthy at launch, so the old host is terminated too early. */
  hasty = false,
): Cloud {
  const random = seededRandom(seed)
  const queue: { at: number; order: number; run: () => void }[] = []
  let order = 0
  let keys = 20
  let plan: Statement<Plan> | undefined
  const after = (ms: number, run: () => void): void => void queue.push({ at: cloud.now + ms, order: order++, run })
  const made = (image: Digest, replaces: Instance | null): Instance => {
    const instance: Instance = {
      node: nodeIdOf(keyPairFromSeed(new Uint8Array(32).fill(keys++)).publicKey),
      image,
      replaces,
      booted: cloud.now + (replaces === null ? 0 : 1_000 + random.int(4_000)),
      machine: undefined as never,
      intent: null,
      launch: null,
      drained: false,
      up: true,
      life: 0,
      exists: true,
      left: false,
    }
    cloud.instances.push(instance)
    boot(instance)
    beat(instance)
    // An instance learns its own health before its peers do.
    after(instance.booted - cloud.now, () => {
      if (instance.up && instance.exists) input(instance, health(instance))
    })
    return instance
  }
  const isWell = (instance: Instance): boolean =>
    cloud.now >= instance.booted && healthy(instance.image, cloud.instances.indexOf(instance))
  const serves = (one: Instance): boolean => one.exists && !one.drained && isWell(one)

  const first = ledgerWith({ host: initial })
  const cloud: Cloud = {
    instances: [],
    violations: [],
    value: first,
    rollout: view(first),
    now: millis(1_700_000_000_000),
    crash: 0,
    fewest: count,
    most: count,
    serving: () => cloud.instances.filter(serves),
    submit(next) {
      plan = next
      const result = cloud.act({ type: 'start', plan: next, now: cloud.now })
      if (isRefusal(result)) throw new Error(result.reason)
    },
    act(action) {
      const result = attempt(cloud.value, action)
      if (!isRefusal(result)) {
        cloud.value = result
        cloud.rollout = view(result)
        for (const instance of cloud.instances) after(1 + random.int(50), () => observe(instance))
      }
      return result
    },
    run(done, seconds) {
      const end = cloud.now + seconds * 1000
      while (!done()) {
        queue.sort((a, b) => a.at - b.at || a.order - b.order)
        const next = queue[0]
        if (next === undefined || next.at > end) return done()
        queue.shift()
        cloud.now = millis(Math.max(cloud.now, next.at))
        next.run()
        cloud.fewest = Math.min(cloud.fewest, cloud.serving().length)
        cloud.most = Math.max(cloud.most, cloud.instances.filter(({ exists }) => exists).length)
      }
      return true
    },
  }

  /**
   * Returns the roster position that an instance inherits once its predecessor has left, as in
   * daemon/rollout/layer/members.ts.
   */
  const rosterIdOf = (instance: Instance): NodeId | undefined => {
    const names = (one: Instance): boolean => plan?.body.roster.includes(one.node) === true
    for (let one: Instance | null = instance; one !== null; one = one.replaces) {
      if (names(one)) return one === instance ? undefined : one.node
      if (one.replaces !== null && !one.replaces.left) return undefined
    }
    return undefined
  }
  const observe = (instance: Instance): void => {
    if (instance.up && instance.exists)
      input(instance, { type: 'ledger', value: cloud.value, plans: knownPlans, rosterId: rosterIdOf(instance) })
  }
  const input = (instance: Instance, next: ReplacementInput): void => {
    for (const effect of instance.machine.step(cloud.now, next)) perform(instance, effect)
  }
  /**
   * Returns the health of the instance's successor, or of the instance itself if it has no successor, as in
   * daemon/rollout/layer/layer.ts.
   */
  const health = (instance: Instance): ReplacementInput => {
    const about = instance.launch?.instance ?? instance
    const well = about.exists && (isWell(about) || (hasty && about !== instance))
    return { type: 'health', health: well ? 'passing' : 'failing', reason: well ? '' : 'http 500' }
  }

  const perform = (instance: Instance, effect: ReplacementEffect): void => {
    if (!instance.up || !instance.exists) return
    if (effect.type !== 'state' && effect.type !== 'wakeAt' && random.float() < cloud.crash) return kill(instance)
    const { life } = instance
    const later = (ms: number, run: () => ReplacementInput | undefined): void =>
      after(random.int(ms), () => {
        if (!instance.up || !instance.exists || instance.life !== life) return
        const result = run()
        // The effect has already taken place, even if the daemon crashes before receiving the result.
        if (random.float() < cloud.crash) kill(instance)
        else if (result !== undefined) input(instance, result)
      })
    const seat = rosterIdOf(instance)
    const seated = seat === undefined ? {} : { seat }
    switch (effect.type) {
      case 'state':
        return
      case 'wakeAt':
        after(Math.max(0, effect.at - cloud.now), () => {
          if (instance.up && instance.exists && instance.life === life) input(instance, { type: 'wake' })
        })
        return
      case 'stage':
        return later(2_000, () => ({ type: 'staged', image: effect.image }))
      case 'ask-ready':
        return later(100, () => ({ type: 'ready', answer: 'ok', reason: '' }))
      case 'ask-permit':
        return later(100, () => {
          const { node } = instance
          const renew = effect.converges ? { converge: 'host' } : {}
          const result = cloud.act({
            type: 'grant',
            node,
            ...seated,
            zone: 'z',
            unavailable: [],
            ...renew,
            now: cloud.now,
          })
          const permit = cloud.value.permits.find(held => held.node === node)
          if (permit !== undefined) return { type: 'granted', permit }
          return { type: 'not-granted', refusal: isRefusal(result) ? result : 'no-quorum', reason: 'refused' }
        })
      case 'persist-intent':
        return later(20, () => {
          instance.intent = effect.intent
          return effect.intent === null ? undefined : { type: 'intent-persisted' }
        })
      case 'reread':
        return later(100, () => ({ type: 'reread', asked: effect.asked, value: cloud.value }))
      case 'flip':
        return later(3_000, () => {
          instance.launch ??= { instance: null }
          instance.launch.instance ??= made(effect.image, instance)
          after(random.int(1_000), () => instance.up && instance.exists && input(instance, health(instance)))
          return { type: 'flipped', image: effect.image }
        })
      case 'undrain':
        return later(500, () => {
          instance.drained = false
          if (instance.launch?.instance) instance.launch.instance.exists = false
          instance.launch = null
          input(instance, health(instance))
          return { type: 'undrained' }
        })
      case 'drain': {
        if (!cloud.value.permits.some(permit => permit.node === instance.node))
          cloud.violations.push('a host is drained without a permit in the register')
        instance.drained = true
        return later(500, () => ({ type: 'drained', answer: random.int(4) === 0 ? 'busy' : 'ok', reason: '' }))
      }
      case 'check-contact':
        return later(10, () => ({ type: 'contact-checked', isCutOff: false }))
      case 'confirm':
        return later(100, () => ({ type: 'confirmed', enough: true, reason: '' }))
      case 'release':
        return later(100, () => {
          const { token, outcome, reason } = effect
          const result = cloud.act({ type: 'release', node: instance.node, token, outcome, reason, now: cloud.now })
          return isRefusal(result) ? { type: 'not-released', gone: true, reason: result.reason } : { type: 'released' }
        })
      case 'retire':
        return later(500, () => {
          const heir = instance.launch?.instance
          if (!heir?.exists || !isWell(heir)) cloud.violations.push('a host is ended before the new one is healthy')
          instance.left = true
          if (random.int(3) === 0) return { type: 'retire-failed', reason: 'the cloud does not answer' }
          instance.exists = false
          return undefined
        })
      case 'already':
      case 'unwell':
        return later(100, () => {
          cloud.act({ ...effect, node: instance.node, ...seated, now: cloud.now })
          return undefined
        })
      case 'remove':
        throw new Error('no layer here is removable')
      default:
        return effect satisfies never
    }
  }

  const boot = (instance: Instance): void => {
    instance.up = true
    instance.machine = createReplacement({
      node: instance.node,
      layer: 'host',
      strategy: SURGE,
      current: instance.image,
      intent: instance.intent,
      random: seededRandom(random.int(2 ** 30)),
    })
    input(instance, health(instance))
    input(instance, { type: 'wake' })
    after(random.int(500), () => observe(instance))
  }
  const kill = (instance: Instance): void => {
    instance.up = false
    instance.life += 1
    after(random.int(5_000), () => instance.exists && boot(instance))
  }
  const beat = (instance: Instance): void => {
    if (!instance.exists) return
    observe(instance)
    if (instance.up) input(instance, health(instance))
    after(2_000 + random.int(2_000), () => beat(instance))
  }
  for (let index = 0; index < count; index++) made(initial, null)
  return cloud
}
