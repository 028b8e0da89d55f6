import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { type Millis, PHASES, type Plan, type Statement, seededRandom } from '../../protocol/index.ts'
import { apply, genesis, isRefusal, type LedgerAction, type Refusal } from '../../rollout/index.ts'
import type { LegacyValue } from '../../rollout/ledger/legacy/value.ts'
import { image, knownPlans, later, NODES, plan } from '../rollout/ledger/fixtures.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_2 } from './old-build.ts'

// Compares the current ledger reducer with that of 0.2. Each voter recomputes a proposed value before accepting it, so
// any difference would make the voters of a mixed-version group disagree.

const SEEDS = 40
const STEPS = 800
const LAYERS = ['shop', 'shop', 'shop', 'worker', 'os']

type Random = ReturnType<typeof seededRandom>

let released: {
  genesis: typeof genesis
  apply(value: LegacyValue, action: LedgerAction, plan: Plan | undefined): LegacyValue | Refusal
}

beforeAll(async () => {
  await buildRelease(V0_2)
  const outfile = join(V0_2.root, 'reducer.mjs')
  const entryPoints = [join(V0_2.root, 'rollout/ledger/apply.ts')]
  await build({ entryPoints, outfile, bundle: true, packages: 'external', format: 'esm', platform: 'node' })
  released = await import(outfile)
}, BUILD_TIMEOUT_MS)

const picker =
  (random: Random) =>
  <const T>(...choices: T[]): T =>
    choices[random.int(choices.length)]!

function randomPlan(random: Random, value: LegacyValue): Statement<Plan> {
  const pick = picker(random)
  const layer = pick(...LAYERS)
  const roster = NODES.slice(0, pick(3, 4))
  return plan({
    ...{ layer, generation: value.generation + 1, previous: value.targets[layer] ?? null },
    ...{ image: image(`v${random.int(8)}`), force: pick(true, false), roster },
    ...{ maxUnavailable: pick(1, 2), maxFailed: pick(1, 2) },
    ...pick<Partial<Plan>>(
      {},
      { canary: 1 },
      { canary: 1, analysis: 3_000 },
      { strategy: 'waves', waves: [1, 2, roster.length], soak: 3_000 },
      { strategy: 'at-once', maxUnavailable: 4 },
      { coordination: 'local' },
      { zones: { cap: 1, names: ['z0', 'z1'], of: roster.map((_, at) => at % 2) } },
      { reversible: false },
      { progressDeadline: 2_000 },
    ),
  })
}

function randomAction(random: Random, value: LegacyValue, now: Millis): LedgerAction {
  const pick = picker(random)
  const member = () => {
    const at = random.int(5)
    return { node: NODES[at]!, zone: `z${at % 2}` }
  }
  const { node, zone } = member()
  const generation = value.generation - pick(0, 0, 0, 0, 1)
  const common = { reason: pick('', 'a reason'), now }
  const current = knownPlans(value.plan!)?.body
  const roll = random.int(400)
  if (roll === 0) return { type: 'write-off', node, ...common }
  if (roll < 40) return { type: 'start', plan: randomPlan(random, value), now }
  if (roll < 80) {
    const meant = pick(undefined, { generation, wave: pick(0, value.wave) })
    const signedAt = pick(undefined, now, later(0))
    return { type: pick('pause', 'resume', 'resume', 'promote', 'abort', 'undo'), meant, signedAt, ...common }
  }
  if (roll < 200) {
    const converge = pick(...LAYERS)
    const special = pick<object>(
      { converge },
      { converge, failing: true },
      { failing: true },
      { renew: true },
      { reboot: 'zincati' },
      { drain: true },
      { seat: member().node },
    )
    return { type: 'grant', node, zone, unavailable: pick([], [], [member()]), now, ...pick({}, special) }
  }
  if (roll < 300 && value.permits.length > 0) {
    const held = pick(...value.permits)
    const outcome = pick('ok', 'ok', 'ok', 'rolledback', 'skipped')
    return { type: 'release', node: held.node, token: held.token, outcome, ...common }
  }
  return pick<LedgerAction>(
    { type: 'already', node, generation, image: pick(current?.image, current?.previous) ?? image('v0'), now },
    { type: 'unwell', node, generation, ...common },
    { type: 'skip', nodes: [node], generation, now },
    { type: 'soaked', now },
    { type: 'stall', ...common },
  )
}

/** Reduces a refusal to its code for comparison. The message is never stored, so it may differ between versions. */
const outcomeOf = (result: ReturnType<typeof apply>): unknown => (isRefusal(result) ? result.refused : result)

test('random actions on an old-format ledger give the same results as in fleetd 0.2', () => {
  const [phases, accepted] = [new Set<string>(['idle']), new Set<string>()]
  let hasTrimmedHistory = false
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed)
    let value = released.genesis('web', NODES.slice(0, 3))
    expect(genesis('web', value.voters)).toStrictEqual(value)
    for (let step = 0; step < STEPS; step++) {
      const action = randomAction(random, value, later(step * 1_000))
      const old = released.apply(value, action, (action.type === 'start' ? action.plan : knownPlans(value.plan!))?.body)
      const outcome = outcomeOf(apply(value, action, knownPlans))
      if (!isDeepStrictEqual(outcome, outcomeOf(old)))
        expect(outcome, `seed ${seed}, step ${step}: ${action.type}`).toStrictEqual(outcomeOf(old))
      if (isRefusal(old)) continue
      value = old
      phases.add(value.phase)
      accepted.add(action.type)
      hasTrimmedHistory ||= value.older !== undefined
    }
  }
  expect(phases).toEqual(new Set(PHASES))
  expect(accepted).toEqual(
    new Set(
      'start grant release already unwell skip soaked stall pause resume promote abort undo write-off'.split(' '),
    ),
  )
  expect(hasTrimmedHistory).toBe(true)
}, 120_000)
