import { FEATURES, millis, type NodeId, RUNS_RELEASES, seededRandom } from '../../../protocol/index.ts'
import type { Duty, Needs } from '../../../rollout/duties/duty.ts'
import {
  createDuties,
  type DutyAction,
  type DutyEffect,
  type DutyInput,
  type Fleet,
  type LedgerValue,
  type ListedMember,
  type PlanLookup,
  type ProposerOutcome,
} from '../../../rollout/index.ts'
import { knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'

export const NO_QUORUM: ProposerOutcome = { type: 'no-quorum', reason: 'nobody answers' }

export const member = (id: NodeId, rest: object = {}): ListedMember => ({
  id,
  name: id,
  status: 'alive',
  since: NOW,
  class: 'physical',
  group: 'web',
  zone: 'z',
  tags: {},
  features: [...FEATURES, RUNS_RELEASES],
  health: 'passing',
  layers: [],
  drained: null,
  replaces: null,
  ...rest,
})

/** Runs duties on a virtual clock. By default it is the first voter, all members are alive, and no quorum answers. */
export class TestVoter {
  readonly asked: DutyAction[] = []
  /** The effects other than wake-ups, loads and proposals. */
  readonly done: DutyEffect[] = []
  members = NODES.map(id => member(id))
  /** Answers a proposal, or leaves it in flight by returning undefined. */
  answer: (action: DutyAction) => ProposerOutcome | undefined = () => NO_QUORUM
  /** How far the wall clock is ahead of true time. */
  aheadMs = 0
  wakes = 0
  #elapsedMs = 0
  #wakeAt = Number.POSITIVE_INFINITY
  readonly #compiled = new Set<string>()
  readonly #machine

  constructor(duties: readonly Duty[], fleet: Partial<Fleet> = {}, systems: readonly string[] = []) {
    const members: Fleet['members'] = {
      all: () => this.members,
      find: node => this.members.find(({ id }) => id === node),
      successors: () => [],
      down: () => this.members.filter(({ status }) => status === 'failed').map(({ id, zone }) => ({ node: id, zone })),
      isSystem: (_, layer) => systems.includes(layer),
    }
    const defaults: Fleet = {
      self: NODES[0]!,
      members,
      requirements: undefined,
      ownGroup: () => 'web',
      policy: () => undefined,
      labelsOf: () => labels,
      isCompiled: selector => this.#compiled.has(JSON.stringify(selector)),
    }
    this.#machine = createDuties(duties, { ...defaults, ...fleet }, seededRandom(1))
  }

  /** The true time. */
  get now(): number {
    return NOW + this.#elapsedMs
  }

  /** Changes how a member is listed. */
  list(node: NodeId, change: object): this {
    this.members = this.members.map(each => (each.id === node ? { ...each, ...change } : each))
    return this
  }

  observe(value: LedgerValue, plans: PlanLookup = knownPlans): this {
    this.input({ type: 'ledger', value, plans })
    return this.wait(0)
  }

  /** Lets time pass, with every wake-up on time. */
  wait(ms: number): this {
    const end = this.#elapsedMs + ms
    while (this.#wakeAt <= end) {
      this.#elapsedMs = Math.max(this.#elapsedMs, this.#wakeAt)
      this.#wakeAt = Number.POSITIVE_INFINITY
      this.wakes += 1
      this.input({ type: 'wake' })
    }
    this.#elapsedMs = end
    return this
  }

  /** Lets time pass with the event loop blocked. */
  freeze(ms: number): this {
    this.#elapsedMs += ms
    return this
  }

  input(input: DutyInput): void {
    const wall = millis(this.now + this.aheadMs)
    for (const effect of this.#machine.step({ monotonic: this.#elapsedMs, steady: wall, wall }, input)) {
      if (effect.type === 'wakeAt') this.#wakeAt = effect.at
      else if (effect.type === 'load') this.#load(effect.duty, effect.needs)
      else if (effect.type === 'propose') this.#propose(effect.duty, effect.action)
      else this.done.push(effect)
    }
    const reply = this.#replies.shift()
    if (reply !== undefined) this.input(reply)
  }

  readonly #replies: DutyInput[] = []

  #load(duty: string, { selectors }: Needs): void {
    for (const selector of selectors) this.#compiled.add(JSON.stringify(selector))
    this.#replies.push({ type: 'loaded', duty })
  }

  #propose(duty: string, action: DutyAction): void {
    this.asked.push(action)
    const outcome = this.answer(action)
    if (outcome !== undefined) this.#replies.push({ type: 'answered', duty, outcome })
  }
}
