import { type Digest, type Health, INSTALLED_SYSTEM, type Millis } from '../../../../protocol/index.ts'
import type {
  Attempts,
  Intent,
  Reinstall,
  Replacement,
  ReplacementEffect,
  ReplacementInit,
  ReplacementInput,
  SwitchReport,
  SystemInit,
} from '../../../../rollout/index.ts'
import { NOW } from '../../ledger/fixtures.ts'
import { labels } from '../../ledger/formats.ts'
import { Dice } from './dice.ts'
import { IMAGES, type Kind, Ledgers, SELF } from './ledgers.ts'

const KINDS: readonly Kind[] = ['configured', 'app', 'agent', 'surge', 'system', 'trial']
/** The seeds from here on play an app whose releases start first. */
const FIRST_START_FIRST_SEED = 1_000_000
/** The length of a run, in inputs and ticks. */
const STEPS = 360
/** The wall clock differs from the machine's, so that a mix-up of the two shows. */
const DATE_AHEAD_MS = 3_600_000

type Common = Omit<ReplacementInit, 'random'> & { readonly seed: number }
export type CreateMachine = (kind: Kind, system: SystemInit | undefined, init: Common) => Replacement

interface Script {
  answerTo(host: Host, effect: ReplacementEffect, token: number | null): ReplacementInput | undefined
  readonly events: Record<string, (host: Host) => void>
}

type Program = 'good' | 'bad' | 'crashes' | 'flaps' | 'silent' | 'cuts the network'

/** One host around one replacement machine, on a virtual clock. It reacts to effects, never to stages or wording. */
export class Host {
  readonly dice: Dice
  readonly kind: Kind
  readonly startsFirst: boolean
  readonly ledgers: Ledgers
  machine!: Replacement
  now = (NOW - DATE_AHEAD_MS) as Millis
  /** What survives a restart. */
  readonly disk: {
    current: Digest | null
    intent: Intent | null
    reinstall: Reinstall | null
    attempts: Attempts | null
    report: SwitchReport | null
    promotedUnder?: number | undefined
  }
  /** The image whose health is checked. In a surge, that is the new host's. */
  checked: Digest | null
  offlineUntil = 0
  private readonly programs = new Map<Digest, Program>()
  private readonly events: readonly ((host: Host) => void)[]
  private queue: { at: number; run(): void }[] = []
  private life = 0
  private wakes = 0
  private steps = 0
  private health: Health = 'unknown'

  constructor(
    seed: number,
    private readonly create: CreateMachine,
    private readonly script: Script,
  ) {
    const dice = new Dice(seed)
    this.dice = dice
    this.startsFirst = seed >= FIRST_START_FIRST_SEED
    this.kind = this.startsFirst ? 'app' : KINDS[seed % KINDS.length]!
    const first = dice.oneIn(3) ? null : IMAGES[0]!
    this.ledgers = new Ledgers(dice, this.kind, first, () => this.date())
    this.checked = dice.oneIn(6) ? null : first
    this.disk = { current: this.checked, intent: null, reinstall: null, attempts: null, report: null }
    this.events = Object.values(script.events).filter(() => dice.oneIn(4))
    const flaws = ['bad', 'crashes', 'flaps', 'silent', 'cuts the network'] as const
    for (const image of IMAGES) this.programs.set(image, dice.int(5) < 2 ? dice.pick(...flaws) : 'good')
  }

  run(): void {
    this.boot()
    this.ledgers.start(this.dice.fault('local plan'))
    this.tick()
    while (this.steps < STEPS) {
      const next = this.queue.pop()!
      this.now = Math.max(this.now, next.at) as Millis
      next.run()
    }
  }

  date = (now: number = this.now): Millis => (now + DATE_AHEAD_MS) as Millis
  isSystem = (): boolean => this.kind === 'system' || this.kind === 'trial'
  isOffline = (): boolean => this.now < this.offlineUntil || this.programs.get(this.checked!) === 'cuts the network'

  private at(delayMs: number, run: () => void): void {
    const at = this.now + delayMs
    this.queue.splice(this.queue.findLastIndex(other => other.at > at) + 1, 0, { at, run })
  }

  /** Runs something later, unless the daemon has restarted by then. */
  after(delayMs: number, run: () => void): void {
    const { life } = this
    this.at(delayMs, () => life === this.life && run())
  }

  input(input: ReplacementInput): void {
    this.steps += 1
    const { life } = this
    for (const effect of this.machine.step(this.now, input)) if (life === this.life) this.perform(effect)
  }

  private perform(effect: ReplacementEffect): void {
    const { dice } = this
    if (effect.type === 'state') return
    if (effect.type === 'wakeAt') {
      const mine = ++this.wakes
      return this.after(Math.max(1, effect.at - this.now), () => mine === this.wakes && this.input({ type: 'wake' }))
    }
    const isLate = effect.type !== 'persist-intent' && dice.oneIn(3) && dice.fault(`late ${effect.type}`)
    // Writes to the disk all take the same time, since they must end in order.
    const delayMs = effect.type === 'persist-intent' ? 20 : 1 + dice.int(isLate ? 25_000 : 300)
    const { token } = this.machine.view()
    // Most stages last only until their answer arrives, so an event has to be aimed at them.
    if (dice.oneIn(2) && dice.fault(`event during ${effect.type}`)) this.after(dice.int(delayMs), () => this.disturb())
    this.after(delayMs, () => {
      const answer = this.script.answerTo(this, effect, token)
      if (answer !== undefined) this.after(dice.int(2), () => this.input(answer))
    })
  }

  private disturb(): void {
    if (this.events.length > 0) this.dice.pick(...this.events)(this)
    if (!this.dice.oneIn(3)) this.observe()
  }

  private tick(): void {
    const { dice, ledgers } = this
    this.steps += 1
    ledgers.advance()
    if (dice.oneIn(8)) this.disturb()
    if (dice.oneIn(3)) ledgers.delayed.clear()
    if (dice.oneIn(2)) this.observe()
    this.check()
    if (this.isOffline() && this.machine.view().isInDoubt) this.input({ type: 'cut-off' })
    const { permits } = ledgers.value(ledgers.isLocal())
    const permit = permits.find(({ node, kind }) => node === SELF && kind !== 'drain')
    if (permit !== undefined && dice.oneIn(3)) this.input({ type: 'forgotten', permit })
    this.at(dice.oneIn(60) ? 700_000 : 500 + dice.int(5_000), () => this.tick())
  }

  observe(): void {
    const { ledgers, dice } = this
    const isLocal = ledgers.isLocal()
    if (!isLocal && this.isOffline()) return
    const rosterId =
      ledgers.group.generation % 11 === 10 ? ledgers.known(ledgers.group.plan!)?.body.roster[0] : undefined
    const input = { type: 'ledger', value: ledgers.value(isLocal), plans: ledgers.known } as const
    this.after(dice.int(30), () => this.input(isLocal ? input : { ...input, host: labels, rosterId }))
  }

  /** Starts an image's program, whose health is then unknown. */
  started(image: Digest | null): void {
    this.checked = image
    this.health = 'unknown'
    this.after(5 + this.dice.int(500), () => this.check())
  }

  setProgram(program: Program): void {
    if (this.checked !== null) this.programs.set(this.checked, program)
    this.check()
  }

  private check(): void {
    const { dice, checked } = this
    const program = this.programs.get(checked!) ?? (this.isSystem() ? 'good' : 'silent')
    if (program === 'silent') return
    const needsNetwork = this.isOffline() && checked !== IMAGES[1]
    const passes = program === 'flaps' ? dice.oneIn(2) : program !== 'bad' && program !== 'crashes' && !needsNetwork
    const health = passes ? 'passing' : 'failing'
    const reason = passes ? '' : dice.pick('http 500', 'exit 1; restarting')
    if (health !== this.health) this.input({ type: 'health', health, reason })
    this.health = health
    if (program !== 'crashes') return
    const cause = dice.pick(undefined, undefined, 'bad-command', 'not-started')
    for (let exits = dice.int(4); exits > 0; exits--)
      this.input({ type: 'exited', exit: { reason: 'exit 1', ranFor: dice.oneIn(15) ? 10_000 : 5, cause } })
  }

  /** Starts the daemon from what is on disk. Everything that the last one had in flight is lost. */
  boot(): void {
    const { disk, dice, kind } = this
    this.life += 1
    const system = {
      isRestorable: !dice.oneIn(3),
      hasTrial: kind === 'trial',
      isOnTrial: disk.report?.state === 'on-trial',
      report: disk.report,
      attempts: disk.attempts,
    }
    const init = {
      node: SELF,
      layer: 'app',
      current: disk.current === INSTALLED_SYSTEM ? null : disk.current,
      intent: disk.intent,
      promotedUnder: disk.promotedUnder,
      reinstall: disk.reinstall,
      dateOf: this.date,
      seed: dice.int(2 ** 30),
    }
    this.machine = this.create(kind, this.isSystem() ? system : undefined, init)
    this.input({ type: 'wake' })
    this.started(disk.current)
    if (kind === 'app' && dice.oneIn(12)) {
      // The host has changed its group, which stops its apps.
      disk.current = null
      this.checked = null
      this.input({ type: 'removed' })
    }
    if (dice.oneIn(2)) this.observe()
  }
}
