import { deepStrictEqual } from 'node:assert'
import { expect, test } from 'vitest'
import { type NodeId, type Plan, type Random, seededRandom } from '../../../../protocol/index.ts'
import { decodeValue, encodeValue, isOver, isRefusal, type LedgerAction, withRules } from '../../../../rollout/index.ts'
import { caseCount } from '../../../sim/seeds.ts'
import { image, knownPlans, later, NODES } from '../fixtures.ts'
import { attempt, view } from '../formats.ts'
import { type Group, grant, group, placedOn } from '../group.ts'
import { invariants } from '../invariants.ts'

const HOSTS = NODES.slice(0, 4)
const zoneOf = (node: NodeId): string => (HOSTS.indexOf(node) < 2 ? 'y' : 'z')
const SHAPES: Partial<Plan>[] = [
  {},
  { maxUnavailable: 2, maxFailed: 2 },
  { canary: 1, soak: 1_000 },
  { strategy: 'waves', waves: [1, 3], analysis: 1_000, maxUnavailable: 2 },
  { maxUnavailable: 3, zones: { cap: 1, names: ['y', 'z'], of: [0, 0, 1] } },
  { reversible: false, force: true },
  { select: [['rack', 'b']], roster: HOSTS.slice(0, 1) },
  { select: undefined, force: true },
]
const pick = <T>(random: Random, from: readonly T[]): T => from[random.int(from.length)]!

/** Generates a random ledger action for one app. Most actions advance a host's update, so that rollouts can finish. */
function anyAction(random: Random, ledger: Group, app: string, shapes: Partial<Plan>[], second: number): LedgerAction {
  const { generation, wave, permits, terms, phase, placement, assignment } = ledger.app(app)
  const [node, now, reason] = [pick(random, HOSTS), later(second * 1_000), 'because']
  const zone = zoneOf(node)
  const roll = random.int(100)
  if (isOver(phase) && roll < 25)
    return { type: 'start', plan: ledger.draft(`v${random.int(6)}`, { layer: app, ...pick(random, shapes) }), now }
  if (permits.length > 0 && roll < 45) {
    const { node, token } = pick(random, permits)
    return {
      type: 'release',
      node,
      token,
      outcome: pick(random, ['ok', 'ok', 'ok', 'ok', 'skipped', 'rolledback']),
      reason,
      now,
    }
  }
  if (roll < 65) return grant(node, { zone, app, now })
  if (roll === 65) return { type: 'write-off', node, reason, now }
  if (roll < 76) {
    const type = pick(random, ['pause', 'resume', 'resume', 'promote', 'abort', 'undo'] as const)
    return { type, reason, now, signedAt: now, meant: { generation, wave } }
  }
  return pick<LedgerAction>(random, [
    grant(node, { zone, app, now, seat: pick(random, HOSTS) }),
    grant(node, { zone, app, now, failing: true }),
    grant(node, { zone, app, now, unavailable: [{ node: pick(random, HOSTS), zone: 'z' }] }),
    grant(node, { zone, app, now, converge: app }),
    grant(node, { zone, apps: [app], now, drain: true }),
    grant(node, { zone, apps: [app], now, reboot: 'zincati' }),
    { type: 'already', node, generation, image: terms?.image ?? image('v0'), now },
    { type: 'unwell', node, generation, reason, now },
    { type: 'skip', nodes: [node], generation, now },
    { type: 'soaked', generation, now },
    { type: 'assign', app, placement, from: assignment ?? [], to: [node] },
  ])
}

test('every reachable ledger value satisfies the invariants and round-trips through encoding', () => {
  const shapes: Partial<Plan>[] = [
    ...SHAPES,
    placedOn(...HOSTS.slice(2)),
    { onFailure: 'stop' },
    { version: 'app:undeployed' },
    { coordination: 'local', strategy: 'at-once', maxUnavailable: 3 },
  ]
  const phases = new Set<string>()
  for (let seed = 1; seed <= caseCount(25); seed++) {
    const random = seededRandom(seed)
    const ledger = group('legacy')
    for (let second = 0; second < 200; second++) {
      const app = pick(random, ['app', 'db'])
      const rules = { cap: () => 3, mayConvert: () => second >= 3 * seed }
      const action = withRules(ledger.value, anyAction(random, ledger, app, shapes, second), rules, knownPlans)
      const next = attempt(ledger.value, action)
      if (isRefusal(next)) continue
      ledger.value = decodeValue(encodeValue(next))
      deepStrictEqual(ledger.value, next)
      expect(invariants(next), `seed ${seed}`).toEqual([])
      if (next.format === 3) phases.add(ledger.app(app).phase)
    }
  }
  expect([...phases]).toEqual(
    expect.arrayContaining(['canary', 'soaking', 'paused', 'reversing', 'done', 'rolled-back', 'aborted']),
  )
})

function outcomeOf(ledger: Group): object {
  const { phase, resumeTo, wave, soakUntil, ok, failed, writtenOff, denied, fenced, version, target, budget } =
    ledger.app()
  const permits = ledger.value.permits.map(({ app: _app, apps: _apps, ...permit }) => permit)
  return {
    phase,
    resumeTo,
    wave,
    soakUntil,
    ok,
    failed,
    writtenOff,
    denied,
    fenced,
    version,
    target: target?.image,
    budget,
    permits,
  }
}

/**
 * Reports whether the legacy and per-app reducers intentionally disagree on this action. The per-app reducer advances
 * the rollout sooner in two cases: when a host is drained, and when a host that substitutes for a roster host is
 * written off.
 */
function differsByDesign(ledger: Group, action: LedgerAction): boolean {
  if (action.type === 'write-off')
    return ledger.value.permits.some(({ node, seat }) => node === action.node && seat !== undefined)
  if (action.type !== 'grant' || action.drain !== true) return false
  const next = attempt(ledger.value, action)
  return !isRefusal(next) && (view(next).phase !== ledger.app().phase || view(next).wave !== ledger.app().wave)
}

test('with one app, both ledger formats give the same phases, progress, permits and desired images', () => {
  for (let seed = 1; seed <= caseCount(60); seed++) {
    const random = seededRandom(seed)
    const [old, current] = [group('legacy').start('v0'), group('per-app').start('v0')]
    for (let second = 0; second < 120; second++) {
      const action = anyAction(random, current, 'app', SHAPES, second)
      if (differsByDesign(current, action)) continue
      for (const ledger of [old, current]) {
        const next = attempt(ledger.value, action)
        if (!isRefusal(next)) ledger.value = next
      }
      expect(outcomeOf(current), `seed ${seed}, ${action.type} at ${second}`).toEqual(outcomeOf(old))
    }
  }
})
