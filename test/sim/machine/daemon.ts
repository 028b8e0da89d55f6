import {
  afterStart,
  type BootState,
  commit,
  createReplacement,
  disarm,
  flipTo,
  forgetTrial,
  holds,
  isOnTrial,
  isRefusal,
  otherSlot,
  type ReplacementEffect,
  type ReplacementInput,
  reportOf,
  systemHealth,
  systemStrategy,
  write,
} from '../../../rollout/index.ts'
import { knownPlans } from '../../rollout/ledger/fixtures.ts'
import { labels } from '../../rollout/ledger/formats.ts'
import type { Group } from '../../rollout/ledger/group.ts'
import type { Hardware } from './hardware.ts'
import { behaviourOf, nameOf } from './world.ts'

// Simulates a daemon: runs the real replacement state machine and boot steps, and applies their effects.

export const LAYER = 'os'
const PASSING = { health: 'passing', reason: '' } as const
const NO_QUORUM_MS = 3_000

export function startDaemon(host: Hardware): void {
  const { world, disk } = host
  const armed = disk.boot?.trial?.stage === 'armed' ? disk.boot.trial.slot : undefined
  const booted = (world.planted === 'trusts-record' ? armed : undefined) ?? host.booted
  const tried = host.loader.hasTried || world.planted === 'assumes-tried' ? 'yes' : 'no'
  host.run(afterStart(disk.boot, { booted, boot: `${host.boots.length}`, tried }, world.now()), () =>
    new Daemon(host).start(),
  )
}

class Daemon {
  private readonly machine
  private readonly isOnline: boolean
  private wakes = 0
  private isStaging = false

  constructor(private readonly host: Hardware) {
    const { node, world, disk } = host
    const state = this.state()
    this.isOnline = behaviourOf(host.image()) !== 'no-network'
    this.machine = createReplacement({
      node,
      layer: LAYER,
      random: world.random,
      intent: disk.intent,
      current: state.slots[state.booted]!.image,
      strategy: systemStrategy({
        isRestorable: true,
        hasTrial: true,
        isOnTrial: isOnTrial(state),
        report: reportOf(state),
        attempts: disk.attempts,
      }),
    })
  }

  start(): void {
    const { host } = this
    const { world } = host
    const { current } = this.machine.view()
    if (current !== host.image())
      world.violations.push(`B1: it booted ${nameOf(host.image())}, and reports ${nameOf(current)}`)
    host.isManaged = this.isOnline
    const isAlive = host.isAlive()
    const observe = () => world.after(20, () => isAlive() && this.isOnline && this.observe())
    world.listeners.push(observe)
    this.judge()
    this.input({ type: 'wake' })
    observe()
  }

  private observe(): void {
    const { value } = this.host.world.ledger
    this.input({ type: 'ledger', value, plans: knownPlans, host: labels })
    const permit = value.permits.find(({ node }) => node === this.host.node)
    if (permit !== undefined && this.machine.view().needsNoPermit) this.input({ type: 'forgotten', permit })
  }

  private state(): BootState {
    return this.host.disk.boot!
  }

  private judge(): void {
    const app = behaviourOf(this.host.image()) === 'breaks-app' ? ({ health: 'failing', reason: '' } as const) : PASSING
    this.input({ type: 'health', ...systemHealth(PASSING, { shop: app }, this.host.disk.intent) })
  }

  private input(input: ReplacementInput): void {
    for (const effect of this.machine.step(this.host.world.now(), input)) this.perform(effect)
  }

  private reply(result: () => ReplacementInput | undefined, delayMs = 10): void {
    this.host.step(delayMs, () => {
      const input = result()
      if (input !== undefined) this.input(input)
    })
  }

  /** Proposes a ledger action. The commit and the reply are separate steps, so a fault can occur between them. */
  private propose(
    action: Parameters<Group['act']>[0],
    answer: (isAnswered: boolean) => ReplacementInput | undefined,
  ): void {
    const { world } = this.host
    if (!this.isOnline) return this.reply(() => answer(false), NO_QUORUM_MS)
    this.host.step(10, () => {
      if (!isRefusal(world.ledger.attempt(action))) {
        world.ledger.act(action)
        world.publish()
      }
      this.reply(() => answer(true))
    })
  }

  private perform(effect: ReplacementEffect): void {
    const { host, isOnline } = this
    const { world, node } = host
    switch (effect.type) {
      case 'wakeAt': {
        const [mine, isAlive] = [++this.wakes, host.isAlive()]
        return world.after(
          effect.at - world.now(),
          () => isAlive() && mine === this.wakes && this.input({ type: 'wake' }),
        )
      }
      case 'stage':
        return this.stage(effect)
      case 'ask-ready':
        return this.reply(() => ({ type: 'ready', answer: 'ok', reason: '' }))
      case 'ask-permit': {
        const converge = effect.converges ? LAYER : undefined
        return this.propose(
          { type: 'grant', node, zone: 'z', app: LAYER, apps: [LAYER], unavailable: [], converge },
          () => {
            const permit = world.ledger.value.permits.find(held => held.node === node)
            if (permit === undefined || !isOnline) return { type: 'not-granted', refusal: 'no-quorum', reason: '' }
            return { type: 'granted', permit, before: { healthy: ['shop'], hadPeers: true } }
          },
        )
      }
      case 'persist-intent':
        return this.persist(effect)
      case 'drain':
        return this.reply(() => ({ type: 'drained', answer: 'ok', reason: '' }))
      case 'undrain':
        return host.run(disarm(this.state()), () => this.reply(() => ({ type: 'undrained' })))
      case 'reread':
        return this.reply(
          () => ({ ...effect, value: isOnline ? world.ledger.value : null }),
          isOnline ? 10 : NO_QUORUM_MS,
        )
      case 'flip':
        return this.flip(effect)
      case 'confirm':
        return this.reply(() => ({ type: 'confirmed', enough: isOnline, reason: '' }))
      case 'check-contact':
        return this.reply(() => ({ type: 'contact-checked', isCutOff: !isOnline }))
      case 'commit':
        return host.run(commit(this.state(), world.now()), () => this.input({ type: 'committed' }))
      case 'release':
        if (effect.outcome === 'ok' && host.loader.default !== host.booted)
          world.violations.push('B1: it reports success, and the next reset would leave the system')
        return host.run(forgetTrial(this.state()), () =>
          this.propose({ ...effect, node }, isAnswered =>
            isAnswered ? { type: 'released' } : { type: 'not-released', gone: false, reason: '' },
          ),
        )
      case 'already':
      case 'unwell':
        return this.propose({ ...effect, node }, () => undefined)
      default:
    }
  }

  private stage({ image }: Extract<ReplacementEffect, { type: 'stage' }>): void {
    const state = this.state()
    if (this.isStaging || isOnTrial(state)) return this.reply(() => ({ type: 'stage-failed', image, reason: 'busy' }))
    const isThere = [state.booted, otherSlot(state.booted)].some(slot => holds(state, slot, image))
    this.isStaging = true
    this.host.run(isThere ? [] : write(state, image), () => {
      this.isStaging = false
      this.reply(() => ({ type: 'staged', image }))
    })
  }

  private persist({ intent }: Extract<ReplacementEffect, { type: 'persist-intent' }>): void {
    const { disk } = this.host
    this.reply(() => {
      if (intent?.act === 'release') disk.attempts = intent.attempts ?? disk.attempts
      disk.intent = intent
      this.judge()
      return intent === null ? undefined : { type: 'intent-persisted' }
    }, 1)
  }

  private flip({ image }: Extract<ReplacementEffect, { type: 'flip' }>): void {
    const { intent } = this.host.disk
    const isRollback = intent?.act === 'replace' && intent.failure !== null
    const steps = flipTo(this.state(), { image, token: intent!.token, isRollback }, `${this.host.boots.length}`)
    if (typeof steps !== 'string') return this.host.run(steps, () => this.reply(() => ({ type: 'flipped', image })))
    this.reply(() => ({
      type: 'flip-failed',
      image,
      why: steps === 'no-way-back' ? 'refused' : 'failed',
      reason: steps,
    }))
  }
}
