// Simulates hosts whose app starts first, with the real replacement machine, traffic rule and reducer on a virtual
// clock. The instances outlive their daemon, which can be killed before or after any effect. Checks N2.
import { type Digest, millis, type NodeId, type Plan, seededRandom } from '../../../protocol/index.ts'
import {
  APP,
  createReplacement,
  type Intent,
  isRefusal,
  type LedgerAction,
  type OverlapPhase,
  type Replacement,
  type ReplacementEffect,
  type ReplacementInput,
  type ReplacementStrategy,
  START_FIRST,
  servingInstance,
} from '../../../rollout/index.ts'
import { knownPlans, NODES } from '../../rollout/ledger/fixtures.ts'
import { attempt, ledgerWith, view } from '../../rollout/ledger/formats.ts'
import { planFor } from '../../rollout/replacement/world.ts'
import { createAgenda } from '../heap.ts'

/** `relapses` is healthy for a moment, which may end at any step of the update. `flaps` does that again and again. */
export type Behaviour = 'good' | 'never-healthy' | 'relapses' | 'flaps'

interface Instance {
  readonly image: Digest
  readonly healthyFrom: number
  readonly healthyUntil: number
  /** The time after which it is healthy again, for as long as before. */
  readonly period?: number
}

export interface Rules {
  readonly strategy: ReplacementStrategy
  readonly servingInstance: typeof servingInstance
  /** Whether a promotion looks at the new instance once more. */
  readonly promotesOnlyServing: boolean
}

const REAL: Rules = { strategy: START_FIRST, servingInstance, promotesOnlyServing: true }

/** Each must make the checker report a violation. */
export const PLANTED_FAULTS = {
  'traffic-before-health': { ...REAL, servingInstance: phase => (phase === 'discarded' ? 'old' : 'new') },
  'stops-old-first': { ...REAL, strategy: { ...START_FIRST, firstStage: 'draining' } },
  'promotes-blindly': { ...REAL, promotesOnlyServing: false },
  'promotes-after-restart': {
    ...REAL,
    promotesOnlyServing: false,
    strategy: { ...START_FIRST, progress: () => ({ type: 'committing' }) },
  },
} satisfies Record<string, Rules>

export class World {
  readonly violations = new Set<string>()
  readonly hosts: Host[]
  readonly random
  readonly agenda = createAgenda()
  value
  now = millis(1_700_000_000_000)
  /** The chance that an effect kills the daemon, and that the voters do not answer a read. */
  faultRate = 0

  constructor(
    seed: number,
    first: Digest,
    readonly behaviourOf: (image: Digest) => Behaviour,
    readonly rules: Rules = REAL,
  ) {
    this.random = seededRandom(seed)
    this.value = ledgerWith({ app: first })
    this.hosts = NODES.slice(0, 3).map(node => new Host(this, node, first))
    for (const host of this.hosts) host.boot()
  }

  get rollout() {
    return view(this.value)
  }

  submit(plan: Partial<Plan> & { image: Digest }): void {
    const result = this.act({ type: 'start', plan: planFor(this as never, plan), now: this.now })
    if (isRefusal(result)) throw new Error(result.reason)
  }

  act(action: LedgerAction) {
    const result = attempt(this.value, action)
    if (isRefusal(result)) return result
    this.value = result
    for (const host of this.hosts) this.after(1 + this.random.int(50), () => host.observe())
    return result
  }

  after(ms: number, run: () => void): void {
    this.agenda.add(this.now + ms, run)
  }

  isFault(): boolean {
    return this.random.float() < this.faultRate
  }

  run(done: () => boolean, seconds: number): boolean {
    const end = this.now + seconds * 1000
    while (!done() && (this.agenda.peek() ?? end) < end) {
      const { at, run } = this.agenda.next()!
      this.now = millis(Math.max(this.now, at))
      run()
      for (const host of this.hosts) host.check()
    }
    return done()
  }
}

class Host {
  current: Instance
  /** The driver's record, which survives the daemon. */
  overlap: { phase: OverlapPhase; readonly old: Instance; readonly next: Instance } | undefined
  promotedUnder: number | undefined
  intent: Intent | null = null
  /** Undefined while the daemon is down. */
  private machine: Replacement | undefined

  constructor(
    private readonly world: World,
    readonly node: NodeId,
    image: Digest,
  ) {
    this.current = { image, healthyFrom: 0, healthyUntil: Number.POSITIVE_INFINITY }
    const beat = (): void => {
      this.observe()
      world.after(2_000 + world.random.int(2_000), beat)
    }
    beat()
  }

  boot(): void {
    const { random, rules } = this.world
    this.machine = createReplacement({
      node: this.node,
      layer: 'app',
      strategy: APP,
      startFirst: rules.strategy,
      current: this.current.image,
      promotedUnder: this.promotedUnder,
      intent: this.intent,
      random: seededRandom(random.int(2 ** 30)),
    })
    this.reportHealth()
    this.input({ type: 'wake' })
  }

  observe(): void {
    this.input({ type: 'ledger', value: this.world.value, plans: knownPlans })
    // A permit may have been granted just before the daemon was killed.
    const permit = this.world.value.permits.find(({ node }) => node === this.node)
    if (permit !== undefined && this.machine?.view().needsNoPermit) this.input({ type: 'forgotten', permit })
  }

  check(): void {
    const { overlap, world } = this
    if (overlap === undefined) return
    const { phase, old, next } = overlap
    const serving = world.rules.servingInstance(phase, this.healthOf(next)) === 'new' ? next : old
    if (world.now < serving.healthyFrom) world.violations.add('N2: an instance that was never healthy gets requests')
    if (phase !== 'promoted' && this.healthOf(old) === 'passing' && this.healthOf(serving) !== 'passing')
      world.violations.add('the traffic goes to a failing instance beside a healthy one')
  }

  private healthOf({ healthyFrom, healthyUntil, period = Number.POSITIVE_INFINITY }: Instance) {
    const elapsed = this.world.now - healthyFrom
    return elapsed >= 0 && elapsed % period < healthyUntil - healthyFrom ? 'passing' : 'failing'
  }

  private reportHealth(): void {
    const health = this.healthOf(this.overlap?.phase === 'trial' ? this.overlap.next : this.current)
    this.input({ type: 'health', health, reason: health })
  }

  private input(input: ReplacementInput): void {
    const { machine } = this
    for (const effect of machine?.step(this.world.now, input) ?? []) if (this.machine === machine) this.perform(effect)
  }

  private kill(): void {
    this.machine = undefined
    this.world.after(this.world.random.int(5_000), () => this.boot())
  }

  /** Runs a step after a delay, unless the daemon dies first. It may also die before it sees the result. */
  private later(ms: number, step: () => ReplacementInput | undefined): void {
    const { machine, world } = this
    world.after(world.random.int(ms), () => {
      if (this.machine !== machine) return
      if (world.isFault()) return this.kill()
      const result = step()
      if (world.isFault()) this.kill()
      else if (result !== undefined) this.input(result)
    })
  }

  private start(image: Digest): void {
    const { now, random, behaviourOf } = this.world
    const behaviour = behaviourOf(image)
    const healthyFrom = behaviour === 'never-healthy' ? Number.POSITIVE_INFINITY : now + random.int(10_000)
    const healthyUntil = behaviour === 'relapses' ? healthyFrom + 1 + random.int(4_000) : Number.POSITIVE_INFINITY
    // A release that flaps outlasts `minHealthy`, but not the drain that follows.
    const flapping = behaviour === 'flaps' && { healthyUntil: healthyFrom + 2_500, period: 3_000 }
    const next = { image, healthyFrom, healthyUntil, ...flapping }
    this.overlap = { phase: 'trial', old: this.current, next }
    const flap = (): void => {
      this.reportHealth()
      if (this.overlap?.next === next) this.world.after(500, flap)
    }
    if (flapping) this.world.after(healthyFrom - now, flap)
    for (const at of [healthyFrom, healthyUntil].filter(Number.isFinite))
      this.world.after(at - now, () => this.reportHealth())
  }

  /** Ends when the traffic has not moved for the drain time. */
  private drainOld(): void {
    const { machine, world, overlap } = this
    const isSteady = overlap?.next.period === undefined
    if (isSteady)
      world.after(
        2_000,
        () => this.machine === machine && this.later(1, () => ({ type: 'drained', answer: 'ok', reason: '' })),
      )
  }

  private commit(): ReplacementInput | undefined {
    const { overlap, world } = this
    const token = this.intent!.token
    if (this.promotedUnder !== token) {
      const isServing = overlap?.phase === 'trial' && this.healthOf(overlap.next) === 'passing'
      if (overlap === undefined || (!isServing && world.rules.promotesOnlyServing))
        return { type: 'commit-failed', reason: 'not healthy', isUnhealthy: true }
      if (!isServing) world.violations.add('N2: an instance stops although its successor does not serve')
      overlap.phase = 'promoted'
      this.current = overlap.next
      this.promotedUnder = token
    }
    this.later(3_000, () => {
      this.overlap = undefined
      return { type: 'committed', image: this.current.image }
    })
    return undefined
  }

  private perform(effect: ReplacementEffect): void {
    const { world, node, machine } = this
    switch (effect.type) {
      case 'state':
        if (['draining', 'starting', 'reverting'].includes(effect.state))
          world.violations.add("the layer's state withdraws its services")
        return
      case 'wakeAt':
        return world.after(effect.at - world.now, () => this.machine === machine && this.input({ type: 'wake' }))
      case 'stage': {
        const conditions = { requires: {}, reversible: true, startsFirst: true }
        return this.later(2_000, () => ({ type: 'staged', image: effect.image, conditions }))
      }
      case 'ask-ready':
        return this.later(100, () => ({ type: 'ready', answer: 'ok', reason: '' }))
      case 'ask-permit':
        return this.later(100, () => {
          const renew = effect.converges ? { converge: 'app' } : {}
          const result = world.act({ type: 'grant', node, zone: 'z', unavailable: [], ...renew, now: world.now })
          const permit = world.value.permits.find(held => held.node === node)
          if (permit !== undefined) return { type: 'granted', permit }
          return { type: 'not-granted', refusal: isRefusal(result) ? result : 'no-quorum', reason: 'refused' }
        })
      case 'persist-intent':
        if (effect.intent === null) [this.overlap, this.promotedUnder] = [undefined, undefined]
        return this.later(20, () => {
          this.intent = effect.intent
          return effect.intent === null ? void this.reportHealth() : { type: 'intent-persisted' }
        })
      case 'reread':
        return this.later(100, () => ({
          type: 'reread',
          asked: effect.asked,
          value: world.isFault() ? null : world.value,
        }))
      case 'flip':
        return this.later(500, () => {
          if (this.overlap?.phase !== 'trial') this.start(effect.image)
          this.reportHealth()
          return { type: 'flipped', image: effect.image, isBeside: true }
        })
      case 'drain':
        if (this.overlap === undefined) world.violations.add('N2: an instance is drained before it has a successor')
        return this.drainOld()
      case 'commit':
        return this.later(500, () => this.commit())
      case 'undrain':
        if (this.overlap?.phase === 'promoted') world.violations.add('an update goes back after its promotion')
        if (this.overlap !== undefined) this.overlap.phase = 'discarded'
        return this.later(3_000, () => {
          this.overlap = undefined
          this.reportHealth()
          return { type: 'undrained' }
        })
      case 'check-contact':
        return this.later(10, () => ({ type: 'contact-checked', isCutOff: false }))
      case 'confirm':
        return this.later(100, () => ({ type: 'confirmed', enough: true, reason: '' }))
      case 'release':
        if (this.overlap !== undefined && effect.outcome === 'ok')
          world.violations.add('a success leaves two instances')
        return this.later(100, () => {
          const result = world.act({ ...effect, node, now: world.now })
          return isRefusal(result) ? { type: 'not-released', gone: true, reason: result.reason } : { type: 'released' }
        })
      case 'already':
      case 'unwell':
        return this.later(100, () => void world.act({ ...effect, node, now: world.now }))
      default:
        throw new Error(`an app that starts first never asks for ${effect.type}`)
    }
  }
}
