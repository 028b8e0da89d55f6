import {
  type Digest,
  keyPairFromSeed,
  type Millis,
  millis,
  type NodeId,
  nodeIdOf,
  type Plan,
  type Random,
  type Statement,
  seededRandom,
  sha256,
} from '../../../protocol/index.ts'
import {
  type apply,
  applyLocally,
  type Conditions,
  type Consent,
  createReplacement,
  type Intent,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  localGenesis,
  type Reinstall,
  type Replacement,
  type ReplacementEffect,
  type ReplacementInput,
  singleNodePlan,
} from '../../../rollout/index.ts'
import { knownPlans, plan as signPlan } from '../ledger/fixtures.ts'
import { attempt, ledgerWith, view } from '../ledger/formats.ts'

// Simulates hosts with the real replacement machine and reducer on a virtual clock. The ledger is a single atomic
// register that may be unreachable. test/sim/ledger covers multiple voters.

export const image = (name: string): Digest => sha256(Buffer.from(name))

export interface Host {
  readonly node: NodeId
  machine: Replacement
  current: Digest | null
  intent: Intent | null
  /** Why the slot must be reinstalled. It survives a restart, and is cleared when the host switches slots. */
  reinstall: Reinstall | null
  /** Counts of started drains and completed flips. */
  drains: number
  flips: number
  /** The images that the host has run, in order. */
  ran: Digest[]
  /** The image of each of the host's other layers, by layer name. */
  beside: Record<string, Digest | null>
  /** Whether the host is in service: neither drained nor switching images. */
  up: boolean
  /** Whether the host is out of service under a permit, which counts against the disruption budget. */
  disrupted: boolean
  alive: boolean
  /** Counts daemon restarts, so that pending work from an earlier process is dropped. */
  life: number
}

export interface Faults {
  /** The probability that a ledger request finds no quorum. */
  readonly noQuorum: number
  /** The probability that the daemon is killed just before each effect. */
  readonly crash: number
  /** The probability that switching to another image fails. */
  readonly flipFails: number
}

export interface World {
  readonly hosts: Host[]
  value: LedgerValue
  /** The newest rollout in `value`. */
  rollout: ReturnType<typeof view>
  readonly violations: string[]
  now: Millis
  submit(plan: Statement<Plan>): void
  reinstall(host: Host, reinstall: Reinstall): void
  /**
   * Makes the host require an operator's consent to update, and sets that consent. Both are reset when the daemon is
   * killed.
   */
  consent(host: Host, consent: Consent): void
  /** Sets the image that another layer of the host runs. */
  beside(host: Host, layer: string, image: Digest): void
  act(action: LedgerAction): ReturnType<typeof apply>
  /** Runs until `done` returns true or `seconds` of virtual time pass. Returns false on timeout. */
  run(done: () => boolean, seconds: number): boolean
  setFaults(faults: Faults): void
  maxDisrupted: number
}

export function createWorld(
  count: number,
  seed: number,
  options: {
    healthy: (image: Digest, host: number) => boolean
    faults: Faults
    readonly initial: Digest | null
    readonly conditions?: (image: Digest) => Conditions
    /** The drain hook's result; `ok` by default. */
    readonly drains?: (host: number) => 'ok' | 'failed'
    /** Simulates a single host with a local ledger instead of a group ledger. */
    readonly alone?: true
  },
): World {
  const random: Random = seededRandom(seed)
  let faults = options.faults
  const queue: { at: number; order: number; run: () => void }[] = []
  let order = 0
  let plan: Statement<Plan> | undefined
  const plans = new Map<Digest, Statement<Plan>>()
  const after = (ms: number, run: () => void): void => {
    queue.push({ at: world.now + ms, order: order++, run })
  }
  const hosts: Host[] = Array.from({ length: count }, (_, index) => {
    const node = nodeIdOf(keyPairFromSeed(new Uint8Array(32).fill(index + 20)).publicKey)
    return {
      node,
      machine: undefined as never,
      current: options.initial,
      intent: null,
      reinstall: null,
      drains: 0,
      flips: 0,
      ran: [],
      beside: {},
      up: true,
      disrupted: false,
      alive: true,
      life: 0,
    }
  })

  const { node: self } = hosts[0]!
  const targets = options.initial === null ? {} : { app: options.initial }
  const first = options.alone === true ? { ...localGenesis('web', self).value, targets } : ledgerWith(targets)
  const world: World = {
    hosts,
    value: first,
    rollout: view(first),
    violations: [],
    now: millis(1_700_000_000_000),
    maxDisrupted: 0,
    setFaults(next) {
      faults = next
    },
    submit(next) {
      plans.set(next.id, options.alone === true ? singleNodePlan(next, self) : next)
      const result = world.act({ type: 'start', plan: next, now: world.now })
      if (isRefusal(result)) throw new Error(result.reason)
    },
    reinstall(host, reinstall) {
      host.reinstall = reinstall
      if (host.alive) input(host, { type: 'reinstall', reinstall })
    },
    consent(host, consent) {
      input(host, { type: 'consent', consent })
    },
    beside(host, layer, image) {
      host.beside[layer] = image
      if (host.alive) input(host, { type: 'beside', layers: host.beside })
    },
    act(action) {
      const result = options.alone === true ? applyAlone(action) : attempt(world.value, action)
      if (!isRefusal(result)) {
        world.value = result
        world.rollout = view(result)
        if (action.type === 'start') plan = plans.get(action.plan.id)
        for (const host of hosts) after(1 + random.int(50), () => observe(host))
      }
      return result
    },
    run(done, seconds) {
      const end = world.now + seconds * 1000
      while (!done()) {
        queue.sort((a, b) => a.at - b.at || a.order - b.order)
        const [next] = queue
        if (next === undefined || next.at > end) return done()
        queue.shift()
        world.now = millis(Math.max(world.now, next.at))
        next.run()
        check()
      }
      return true
    },
  }

  const applyAlone = (action: LedgerAction): ReturnType<typeof apply> => {
    const { plan: named } = world.value
    const result = applyLocally({ value: world.value, plan: named === null ? null : knownPlans(named)! }, action, self)
    return isRefusal(result) ? result : result.value
  }

  const check = (): void => {
    const disrupted = hosts.filter(host => host.disrupted)
    world.maxDisrupted = Math.max(world.maxDisrupted, disrupted.length)
    if (plan !== undefined && disrupted.length > plan.body.maxUnavailable)
      world.violations.push(`I1: ${disrupted.length} disrupted with K = ${plan.body.maxUnavailable}`)
    for (const host of disrupted) {
      if (!world.value.permits.some(permit => permit.node === host.node))
        world.violations.push(`I2: a host is disrupted without a permit in the register`)
    }
  }

  const observe = (host: Host): void => {
    if (host.alive) input(host, { type: 'ledger', value: world.value, plans: id => plans.get(id) })
  }

  const input = (host: Host, next: ReplacementInput): void => {
    for (const effect of host.machine.step(world.now, next)) perform(host, effect)
  }

  const perform = (host: Host, effect: ReplacementEffect): void => {
    const { life } = host
    if (!host.alive) return
    if (effect.type !== 'state' && effect.type !== 'wakeAt' && random.float() < faults.crash) return crash(host)
    const later = (ms: number, run: () => ReplacementInput | undefined): void =>
      after(ms, () => {
        if (!host.alive || host.life !== life) return
        const result = run()
        if (result !== undefined) input(host, result)
      })
    const reachable = (): boolean => random.float() >= faults.noQuorum
    switch (effect.type) {
      case 'state':
        return
      case 'wakeAt':
        return later(Math.max(0, effect.at - world.now), () => ({ type: 'wake' }))
      case 'stage':
        return later(random.int(2_000), () => ({
          type: 'staged',
          image: effect.image,
          ...(options.conditions === undefined ? {} : { conditions: options.conditions(effect.image) }),
        }))
      case 'ask-ready':
        return later(random.int(100), () => ({
          type: 'ready',
          answer: random.float() < 0.9 ? 'ok' : 'busy',
          reason: '',
        }))
      case 'ask-permit':
        return later(random.int(100), () => {
          if (!reachable()) return { type: 'not-granted', refusal: 'no-quorum', reason: 'no quorum' }
          const renew = effect.converges ? { converge: 'app' } : {}
          const result = world.act({
            type: 'grant',
            node: host.node,
            zone: 'z',
            unavailable: [],
            ...renew,
            now: world.now,
          })
          const permit = world.value.permits.find(held => held.node === host.node)
          if (permit === undefined)
            return { type: 'not-granted', refusal: isRefusal(result) ? result : 'no-quorum', reason: 'refused' }
          return { type: 'granted', permit }
        })
      case 'persist-intent':
        return later(random.int(20), () => {
          host.intent = effect.intent
          return effect.intent === null ? undefined : { type: 'intent-persisted' }
        })
      case 'drain':
        host.disrupted = true
        host.up = false
        host.drains += 1
        return later(random.int(500), () => ({
          type: 'drained',
          answer: options.drains?.(hosts.indexOf(host)) ?? 'ok',
          reason: 'exit code 1',
        }))
      case 'undrain':
        return later(random.int(500), () => {
          host.up = true
          host.disrupted = false
          return { type: 'undrained' }
        })
      case 'reread':
        return later(random.int(100), () => ({
          type: 'reread',
          asked: effect.asked,
          value: reachable() ? world.value : null,
        }))
      case 'flip':
        return later(random.int(1_000), () => {
          if (random.float() < faults.flipFails)
            return { type: 'flip-failed', image: effect.image, why: 'failed', reason: 'the flip failed' }
          host.current = effect.image
          host.flips += 1
          host.ran.push(effect.image)
          host.reinstall = null
          input(host, { type: 'reinstall', reinstall: null })
          host.up = options.healthy(effect.image, hosts.indexOf(host))
          later(200, () => ({
            type: 'health',
            health: host.up ? 'passing' : 'failing',
            reason: host.up ? '' : 'http 500',
          }))
          return { type: 'flipped', image: effect.image }
        })
      case 'check-contact':
        return later(0, () => ({ type: 'contact-checked', isCutOff: false }))
      case 'confirm':
        return later(random.int(100), () => ({ type: 'confirmed', enough: true, reason: '' }))
      case 'release':
        return later(random.int(100), () => {
          if (!reachable()) return { type: 'not-released', gone: false, reason: 'no quorum' }
          // The node is back in service: from here on its permit is no longer needed.
          host.disrupted = false
          const result = world.act({
            type: 'release',
            node: host.node,
            token: effect.token,
            outcome: effect.outcome,
            reason: effect.reason,
            now: world.now,
          })
          return isRefusal(result) ? { type: 'not-released', gone: true, reason: result.reason } : { type: 'released' }
        })
      case 'already':
        return later(random.int(100), () => {
          if (reachable()) world.act({ ...effect, node: host.node, now: world.now })
          return undefined
        })
      case 'unwell':
        return later(random.int(100), () => {
          if (reachable()) world.act({ ...effect, node: host.node, now: world.now })
          return undefined
        })
      case 'retire':
        throw new Error('no layer here is the host itself')
      case 'remove':
        throw new Error('no layer here is removable')
      default:
        return effect satisfies never
    }
  }

  const boot = (host: Host): void => {
    host.alive = true
    host.machine = createReplacement({
      node: host.node,
      layer: 'app',
      current: host.current,
      intent: host.intent,
      reinstall: host.reinstall,
      random: seededRandom(random.int(2 ** 30)),
    })
    input(host, {
      type: 'health',
      health:
        host.current === null ? 'unknown' : options.healthy(host.current, hosts.indexOf(host)) ? 'passing' : 'failing',
      reason: '',
    })
    input(host, { type: 'beside', layers: host.beside })
    input(host, { type: 'wake' })
    after(random.int(500), () => observe(host))
  }
  const crash = (host: Host): void => {
    host.alive = false
    host.life += 1
    after(random.int(5_000), () => boot(host))
  }
  // Poll the ledger as the daemon does, in case a change notification is missed.
  const beat = (host: Host): void => {
    observe(host)
    after(2_000 + random.int(2_000), () => beat(host))
  }
  for (const host of hosts) {
    boot(host)
    beat(host)
  }
  return world
}

export function planFor(world: World, body: Partial<Plan> & { image: Digest }): Statement<Plan> {
  return signPlan({
    generation: world.value.generation + 1,
    layer: 'app',
    version: 'shop:x',
    previous: world.rollout.targets.app ?? null,
    roster: world.hosts.map(host => host.node),
    strategy: 'rolling',
    canary: 0,
    maxUnavailable: 2,
    minHealthy: 1_000,
    deadline: 20_000,
    maxFailed: 1,
    notAfter: millis(world.now + 86_400_000),
    force: false,
    reason: 'test',
    ...body,
  })
}
