import {
  type Digest,
  INSTALLED_SYSTEM,
  keyPairFromSeed,
  type Millis,
  NO_GATES,
  type NodeId,
  nodeIdOf,
  type Plan,
  type Statement,
} from '../../../../protocol/index.ts'
import {
  apply,
  applyLocally,
  appState,
  draftRecovery,
  isLocalToken,
  isOver,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  localGenesis,
  type Refusal,
  recovered,
  singleNodePlan,
} from '../../../../rollout/index.ts'
import { image, NODES } from '../../ledger/fixtures.ts'
import { ledgerWith } from '../../ledger/formats.ts'
import { placedOn } from '../../ledger/group.ts'
import type { Dice } from './dice.ts'

export type Kind = 'configured' | 'app' | 'agent' | 'surge' | 'system' | 'trial'

export const SELF = NODES[0]!
export const IMAGES = ['v1', 'v2', 'v3', 'v4', 'v5'].map(image)
const OTHERS = Array.from({ length: 15 }, (_, index) =>
  nodeIdOf(keyPairFromSeed(new Uint8Array(32).fill(index)).publicKey),
)

type Unstamped<T> = T extends unknown ? Omit<T, 'now'> : never

/** The group's ledger and the host's local one under the real reducers, with an operator and the other hosts. */
export class Ledgers {
  group: LedgerValue
  local: ReturnType<typeof localGenesis> | undefined
  /** The plans that have not reached the host yet. */
  readonly delayed = new Set<Digest>()
  private readonly plans = new Map<Digest, Statement<Plan>>()
  private readonly others: readonly NodeId[]
  private generation = 0

  constructor(
    private readonly dice: Dice,
    private readonly kind: Kind,
    first: Digest | null,
    private readonly now: () => Millis,
  ) {
    this.group = ledgerWith(first === null ? {} : { app: first }, dice.oneIn(5) ? 'legacy' : 'per-app')
    this.others = OTHERS.slice(0, dice.oneIn(20) ? 15 : dice.int(3))
  }

  readonly known = (id: Digest): Statement<Plan> | undefined => (this.delayed.has(id) ? undefined : this.plans.get(id))

  get app() {
    return appState(this.group, 'app', id => this.plans.get(id))
  }

  /** Whether the ledger that granted this token, or else the one that the host follows, is the local one. */
  isLocal(token: number | null = null): boolean {
    if (token !== null) return isLocalToken(token)
    return this.local !== undefined && this.local.value.generation > this.app.generation
  }

  value(isLocal: boolean): LedgerValue {
    return isLocal ? this.local!.value : this.group
  }

  act(unstamped: Unstamped<LedgerAction>, isLocal = false): Refusal | undefined {
    const action = { ...unstamped, now: this.now() } as LedgerAction
    const result = isLocal
      ? applyLocally(this.local!, action, SELF)
      : apply(this.group, action, id => this.plans.get(id))
    if (isRefusal(result)) return result
    if ('value' in result) this.local = result
    else this.group = result
    return undefined
  }

  /** Lets the rollout take one step that is not the host's, or starts the next rollout. */
  advance(): void {
    const { dice, app } = this
    if (this.isLocal() && !isOver(this.local!.value.phase) && !dice.oneIn(10)) return
    if (isOver(app.phase) && dice.oneIn(3)) return this.start(dice.fault('local plan'))
    if (app.phase === 'soaking') return void this.act({ type: 'soaked' })
    if (app.phase === 'paused' && dice.oneIn(3)) return this.order(dice.pick('resume', 'resume', 'undo'))
    if (isOver(app.phase)) return
    for (const node of this.others.filter(() => dice.oneIn(this.others.length > 3 ? 4 : 2))) {
      const held = this.group.permits.find(permit => permit.node === node)
      const outcome = dice.fault('others fail') ? 'rolledback' : 'ok'
      if (held === undefined) this.act({ type: 'grant', node, zone: 'z', app: 'app', unavailable: [] })
      else this.act({ type: 'release', node, token: held.token, outcome, reason: 'another host' })
    }
  }

  order(type: 'pause' | 'resume' | 'promote' | 'abort' | 'undo'): void {
    this.act({ type, reason: 'ordered' }, this.isLocal())
  }

  start(isLocal: boolean): void {
    const layer = this.dice.oneIn(15) ? 'other' : 'app'
    if (!isLocal && !isOver(this.app.phase)) this.act({ type: 'abort', reason: 'superseded' })
    this.generation = Math.max(this.generation, this.group.generation) + 1
    const body = { ...this.draft(layer), generation: this.generation }
    // Unsigned, so that the recording does not depend on how a plan is encoded.
    const plan = { id: image(`plan ${this.generation}`), body } as Statement<Plan>
    this.plans.set(plan.id, isLocal ? singleNodePlan(plan, SELF) : plan)
    if (isLocal) this.local ??= localGenesis('web', SELF)
    else if (this.dice.fault('late plan')) this.delayed.add(plan.id)
    this.act({ type: 'start', plan }, isLocal)
  }

  private draft(layer: string): Omit<Plan, 'generation'> {
    const { dice, kind } = this
    const roster = [...this.others]
    if (roster.length === 0 || !dice.fault('left out')) roster.splice(dice.int(roster.length + 1), 0, SELF)
    const original = kind === 'system' || kind === 'trial' ? INSTALLED_SYSTEM : null
    const previous = appState(this.group, layer, id => this.plans.get(id)).target?.image ?? original
    const index = dice.int(IMAGES.length)
    const strategy = dice.pick('rolling', 'rolling', 'canary', 'at-once', kind === 'surge' ? 'surge' : 'rolling')
    const barrier = { image: IMAGES[(index + 1) % IMAGES.length]!, version: 'barrier', barrier: true }
    return {
      ...NO_GATES,
      group: 'web',
      layer,
      image: IMAGES[index]!,
      version: `v${index + 1}`,
      previous,
      roster,
      select: dice.oneIn(10) ? [['rack', 'b']] : [],
      strategy: strategy === 'rolling' && dice.oneIn(20) ? 'surge' : strategy,
      canary: strategy === 'canary' ? 1 : 0,
      soak: dice.pick(0, 0, 5_000),
      maxUnavailable: strategy === 'at-once' ? roster.length : Math.min(roster.length, dice.pick(1, 2, 6)),
      minHealthy: dice.pick(0, 1_000, 4_000),
      deadline: dice.pick(6_000, 20_000, 40_000),
      maxFailed: dice.pick(1, 1, 3),
      notAfter: (this.now() + (dice.fault('expiry') ? 1_000 + dice.int(15_000) : 1e9)) as Millis,
      force: !dice.oneIn(4),
      reason: 'a release',
      ...(dice.fault('barrier') && { lineage: [barrier] }),
      ...(dice.oneIn(40) && { windows: [{ cron: '*/2 * * * *', duration: 60_000, zone: 'UTC' }] }),
      ...(dice.oneIn(40) && { preDeploy: true }),
      ...(previous === null && dice.oneIn(2) && { onFailure: 'stop' }),
      ...(kind === 'app' && dice.oneIn(2) && { ...placedOn(roster[0]!), maxUnavailable: 1 }),
    }
  }

  /** Moves the app's replica to or from the host. */
  failOver(): void {
    const { placement, assignment: from } = this.app
    if (from === null) return
    const to = from.includes(SELF) ? from.map(node => (node === SELF ? OTHERS[14]! : node)) : [SELF, ...from.slice(1)]
    this.act({ type: 'assign', app: 'app', placement, from, to })
  }

  drainOrUndrain(): void {
    const held = this.group.permits.find(({ kind }) => kind === 'drain')
    if (held === undefined)
      this.act({ type: 'grant', node: SELF, zone: 'z', drain: true, apps: ['app'], unavailable: [] })
    else this.act({ type: 'release', node: SELF, token: held.token, outcome: 'ok', reason: 'undrained' })
  }

  recover(): void {
    const found = { voters: [SELF], lost: [], members: [{ node: SELF, zone: 'z' }] }
    this.group = recovered(
      draftRecovery(this.group, { ...found, planned: this.generation, now: this.now(), chance: 0 }),
    )
  }
}
