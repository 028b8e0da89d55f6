import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { assertDeploysStacks } from '../../daemon/rollout/operator/stacks.ts'
import * as protocol from '../../protocol/index.ts'
import { PHASES, type Plan, seededRandom } from '../../protocol/index.ts'
import * as current from '../../rollout/index.ts'
import { apply, genesis, isRefusal, type LedgerAction, type LedgerValue, type Refusal } from '../../rollout/index.ts'
import { lastCompleted } from '../../rollout/ledger/apps/history.ts'
import type { SingleRolloutValue } from '../../rollout/ledger/single-rollout/value.ts'
import { FLEET, knownPlans, later, NODES } from '../rollout/ledger/fixtures.ts'
import { shop } from '../rollout/ledger/stack.ts'
import { BUILD_TIMEOUT_MS, buildRelease, type OldRelease, V0_2, V0_3 } from './old-build.ts'
import { actionOf02, actionOf03 } from './random-actions.ts'

// Compares the current ledger reducer with those of earlier releases. Each voter recomputes a proposed value before
// accepting it, so any difference would make the voters of a mixed-version group disagree.

const SEEDS = 40
const STEPS = 800

interface Reducer02 {
  genesis: typeof genesis
  apply(value: SingleRolloutValue, action: LedgerAction, plan: Plan | undefined): SingleRolloutValue | Refusal
}

beforeAll(async () => void (await Promise.all([V0_2, V0_3].map(buildRelease))), BUILD_TIMEOUT_MS)

/** Imports a module of a release's source. */
async function moduleOf<T>({ root }: OldRelease, path: string): Promise<T> {
  const outfile = join(root, `${path.replaceAll('/', '-')}.mjs`)
  const entryPoints = [join(root, path)]
  await build({ entryPoints, outfile, bundle: true, packages: 'external', format: 'esm', platform: 'node' })
  return import(outfile)
}

/** Reduces a refusal to its code for comparison. The message is never stored, so it may differ between versions. */
const outcomeOf = (result: ReturnType<typeof apply>): unknown => (isRefusal(result) ? result.refused : result)

/** Like `toStrictEqual`, which is too slow to call at every step. */
function expectSame(actual: unknown, expected: unknown, where: string): void {
  if (!isDeepStrictEqual(actual, expected)) expect(actual, where).toStrictEqual(expected)
}

test('random actions on an old-format ledger give the same results as in fleetd 0.2', async () => {
  const released = await moduleOf<Reducer02>(V0_2, 'rollout/ledger/apply.ts')
  const [phases, accepted] = [new Set<string>(['idle']), new Set<string>()]
  let hasTrimmedHistory = false
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed)
    let value = released.genesis('web', NODES.slice(0, 3))
    expect(genesis('web', value.voters)).toStrictEqual(value)
    for (let step = 0; step < STEPS; step++) {
      const action = actionOf02(random, value, later(step * 1_000))
      const old = released.apply(value, action, (action.type === 'start' ? action.plan : knownPlans(value.plan!))?.body)
      expectSame(
        outcomeOf(apply(value, action, knownPlans)),
        outcomeOf(old),
        `seed ${seed}, step ${step}: ${action.type}`,
      )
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
})

/** Adds the record of each app's data, which 0.3 does not know and must carry along. */
function withDataRecorded(value: Extract<LedgerValue, { format: 3 }>): typeof value {
  const to = { generation: value.generation, hosts: [{ node: NODES[0]!, name: 'db1' }] }
  return value.apps.reduce((before, app) => {
    const update = { app: app.layer, completed: lastCompleted(app), from: app.data ?? null, to }
    const after = apply(before, { type: 'record-data', ...update }, knownPlans)
    return isRefusal(after) ? before : (after as typeof value)
  }, value)
}

test("random actions that fleetd 0.3 knows give the same results as in 0.3, and each reads the other's values", async () => {
  const released = await moduleOf<typeof current>(V0_3, 'rollout/ledger/index.ts')
  const [phases, accepted] = [new Set<string>(), new Set<string>()]
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed)
    let value: LedgerValue = released.genesis('web', NODES.slice(0, 3))
    for (let step = 0; step < STEPS; step++) {
      // The ledger begins in the old format, and is converted at a different step for each seed.
      const rules = { cap: () => (seed % 4 === 0 ? 2 : undefined), mayConvert: () => step >= 3 * (seed - 1) }
      const asked = actionOf03(random, value, later(step * 1_000))
      const action = released.withRules(value, asked, rules, knownPlans)
      const where = `seed ${seed}, step ${step}: ${action.type}`
      expectSame(current.withRules(value, asked, rules, knownPlans), action, where)
      const old = released.apply(value, action, knownPlans)
      expectSame(outcomeOf(apply(value, action, knownPlans)), outcomeOf(old), where)
      if (isRefusal(old)) continue
      value = old.successors === null ? old : released.successor(old)
      if (old.successors !== null) expectSame(current.successor(old), value, where)
      if (step % 10 === 0) {
        const stored = released.decodeValue(released.encodeValue(value))
        expectSame(current.decodeValue(released.encodeValue(value)), stored, where)
        expectSame(released.decodeValue(current.encodeValue(value)), stored, where)
      }
      if (value.format !== 3) continue
      if (step % 20 === 0) value = withDataRecorded(value)
      for (const { phase } of value.apps) phases.add(phase)
      accepted.add('job' in action ? `${action.type}-${action.job}` : action.type)
    }
  }
  expect(phases).toEqual(new Set(PHASES))
  expect(accepted).toEqual(
    new Set([
      ...'start grant release already unwell skip soaked stall pause resume promote abort undo write-off'.split(' '),
      ...'readmit reclaim assign reconfigure close-epoch'.split(' '),
      ...'claim-preDeploy finish-preDeploy claim-report finish-report'.split(' '),
    ]),
  )
})

test('a stack is not deployed while a voter runs 0.3, which would refuse to change the ledger meanwhile', async () => {
  const released = await moduleOf<typeof current>(V0_3, 'rollout/ledger/index.ts')
  const { FEATURES, openPlan } = await moduleOf<typeof protocol>(V0_3, 'protocol/index.ts')
  const { ledger } = shop().start({ db: {}, web: { healthy: [0] } })
  const find = (node: string) =>
    node === NODES[1] ? { name: 'old', features: FEATURES } : { name: 'new', features: protocol.FEATURES }
  expect(() => assertDeploysStacks({ directory: { find } } as never, ledger.value)).toThrow(
    'deploying a stack needs a newer fleetd on old, among the voters of group web',
  )
  const stored = released.decodeValue(current.encodeValue(ledger.value))
  expect(released.apply(stored, { type: 'pause', reason: '', now: later(0) }, knownPlans)).toMatchObject({
    reason: expect.stringContaining('newer fleetd (stacks)'),
  })
  // It may become a voter afterwards, and then needs the plans.
  expect(openPlan(FLEET.authority, ledger.plan().bytes).id).toBe(ledger.plan().id)
})

test('fleetd 0.3 carries finished stack deploys along, and computes the same values for their apps', async () => {
  const released = await moduleOf<typeof current>(V0_3, 'rollout/ledger/index.ts')
  const services = {
    db: { keep: true },
    api: {},
    cache: {},
    web: { reversible: false },
    cron: { healthy: [3] },
  } as const
  const stack = shop(['db', 'api', 'web', 'cron']).start(services as never)
  stack.update('db').update('api').update('cache').update('web', 'rolledback')
  stack.move('revert', 'cache').move('revert', 'cron').move('revert', 'api').update('api')
  expect(stack.states()).toBe('failed done reverted reverted failed reverted')
  const layers = stack.deploy().steps.map(({ app }) => app)
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed)
    let value = released.decodeValue(current.encodeValue(stack.ledger.value))
    expectSame(value, stack.ledger.value, 'as read by 0.3')
    for (let step = 0; step < 50; step++) {
      const action = actionOf03(random, value, later(step * 1_000), layers)
      const results = [released, current].map(({ apply }) => apply(value, action, knownPlans))
      const [old, now] = results.map(result => (isRefusal(result) ? undefined : result))
      const where = `seed ${seed}, step ${step}: ${action.type}`
      expectSame(now && Buffer.from(current.encodeValue(now)), old && Buffer.from(released.encodeValue(old)), where)
      if (old !== undefined) value = old.successors === null ? old : released.successor(old)
    }
    expect(value).toHaveProperty('stacks', [stack.deploy()])
  }
})
