import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { adjustments } from '../../../cli/rollouts/plan/adjustments.ts'
import { composePlan, type PlanRequest } from '../../../cli/rollouts/plan/compose.ts'
import { estimate } from '../../../cli/rollouts/plan/estimate.ts'
import { warnings } from '../../../cli/rollouts/plan/lint.ts'
import type { Digest, Millis, NodeId, Policy, RolloutDraft } from '../../../protocol/index.ts'
import { parseWindow } from '../../../protocol/index.ts'
import { nodeId } from '../../daemon/api/http/fake/index.ts'

const NODES = Array.from({ length: 24 }, nodeId)
const image = (fill: string): Digest => fill.repeat(64) as Digest

function draft(size: number, change: Partial<RolloutDraft> = {}): RolloutDraft {
  return {
    group: 'web',
    layer: 'app',
    image: { digest: image('a'), version: 'shop:v2', reversible: true },
    lineage: [],
    lacking: [],
    generation: 3,
    previous: image('b'),
    phase: 'done',
    denied: [],
    roster: NODES.slice(0, size).map((node, at) => ({
      node,
      name: `n${at}`,
      zone: `z${at % 3}`,
      taint: [],
      drained: false,
      digest: null,
      version: null,
      surges: false,
    })),
    excluded: [],
    unselected: 0,
    down: [],
    ...change,
  }
}

const policy = (maxUnavailable?: number | string): Policy => ({
  version: 1,
  previous: null,
  operators: [],
  threshold: 1,
  publishers: [],
  groups: { '*': { genesisVoters: [NODES[0]!], ...(maxUnavailable === undefined ? {} : { maxUnavailable }) } },
  nonce: 0,
})

const racks = new Map(NODES.map((node, at) => [node, at % 4 === 3 ? undefined : String(10 - (at % 4))]))
const tagOf = (tag: string) => (node: NodeId) => (tag === 'rack' ? racks.get(node) : undefined)

const classOf = () => 'cloud'

const compose = (size: number, request: PlanRequest, budget?: number | string, groupSize = size) =>
  composePlan(draft(size), request, { policy: policy(budget), groupSize, now: 0 as Millis, tagOf, classOf })

const past = (fill: string, more: Partial<RolloutDraft['lineage'][number]> = {}): RolloutDraft['lineage'][number] => ({
  image: image(fill),
  version: `shop:${fill}`,
  barrier: false,
  reversible: true,
  ...more,
})

test('a plan records which earlier images a host must not skip when it catches up', () => {
  const drafted = draft(3, { lineage: [past('c', { barrier: true }), past('d', { reversible: null }), past('b')] })
  const plan = composePlan(drafted, {}, { policy: policy(), groupSize: 3, now: 0 as Millis, tagOf, classOf })
  expect(plan.lineage.map(({ version, barrier }) => `${version} ${barrier}`)).toEqual([
    'shop:c true',
    'shop:d false',
    'shop:b false',
  ])
  expect(warnings(plan, drafted)).toEqual([
    expect.stringMatching(/^no reachable member knows whether shop:d may be skipped/),
  ])
})

test('a plan for part of a group warns about unselected hosts and about hosts that join later', () => {
  expect(warnings(compose(9, {}), draft(9, { unselected: 3 }))).toEqual([
    expect.stringMatching(
      /^--select leaves out 3 hosts of group web, .* hosts that join later will install it if they have layer app$/,
    ),
  ])
})

test('requires --force to downgrade past an irreversible image', () => {
  const drafted = draft(3, { lineage: [past('a'), past('b', { reversible: false })] })
  const asked = (request: PlanRequest) =>
    composePlan(drafted, request, { policy: policy(), groupSize: 3, now: 0 as Millis, tagOf, classOf })
  expect(() => asked({})).toThrow(
    /shop:v2: it is older than the irreversible image shop:b, which group web runs;.*--force/,
  )
  expect(asked({ force: true }).image).toBe(image('a'))
})

const CONTEXT = { policy: policy(), groupSize: 9, now: 0 as Millis, tagOf, classOf }

test('requires --force to downgrade past an irreversible image, even if a later image has replaced it', () => {
  const oneWay = past('c', { reversible: false })
  const after = (...lineage: RolloutDraft['lineage']) => composePlan(draft(3, { lineage }), {}, CONTEXT)
  expect(() => after(past('a'), oneWay, past('b'))).toThrow(/irreversible image shop:c, which group web ran;/)
  expect(after(oneWay, past('a'), past('b')).image).toBe(image('a'))
})

test("requires --force to revert an aborted rollout's irreversible image", () => {
  const drafted = draft(3, { previous: image('a'), lineage: [past('a')], abortedIrreversible: [image('c')] })
  const roster = drafted.roster.with(1, { ...drafted.roster[1]!, digest: image('c'), version: 'shop:c' })
  expect(() => composePlan({ ...drafted, roster }, {}, CONTEXT)).toThrow(/irreversible image shop:c, which n1 runs;/)
  expect(() => composePlan({ ...drafted, roster }, { force: true }, CONTEXT)).not.toThrow()
  expect(() => composePlan({ ...drafted, roster, lineage: [] }, {}, CONTEXT)).not.toThrow()
  expect(() => composePlan(drafted, {}, CONTEXT)).not.toThrow()
})

test("a plan that restarts one host computes maxUnavailable from all of the app's hosts", () => {
  const budget = (maxUnavailable: number, allowed?: number): number =>
    composePlan(draft(1), { maxUnavailable }, { ...CONTEXT, policy: policy(allowed), appSize: 6 }).maxUnavailable
  expect([budget(3), budget(3, 2), budget(9)]).toEqual([3, 2, 5])
})

test('marks the plan for an irreversible image as irreversible and warns the signer', () => {
  const drafted = draft(3, { image: { digest: image('a'), version: 'shop:v2', reversible: false } })
  const plan = composePlan(drafted, {}, { policy: policy(), groupSize: 3, now: 0 as Millis, tagOf, classOf })
  expect(plan.reversible).toBe(false)
  expect(warnings(plan, drafted)).toEqual([expect.stringMatching(/this image is irreversible/)])
})

test('warns if some hosts lack an image required in another layer, and rejects the plan if all do', () => {
  const lacking = NODES.slice(0, 2).map((node, at) => ({
    node,
    name: `n${at}`,
    layer: 'base',
    requires: image('e'),
    runs: null,
  }))
  const drafted = draft(3, { lacking })
  const plan = composePlan(drafted, {}, { policy: policy(), groupSize: 3, now: 0 as Millis, tagOf, classOf })
  expect(warnings(plan, drafted)).toEqual([
    expect.stringMatching(/^2 of 3 hosts \(n0, n1\) will not be updated until their layer base runs image e{12}/),
  ])
  const all = draft(2, { lacking })
  expect(() => composePlan(all, {}, { policy: policy(), groupSize: 2, now: 0 as Millis, tagOf, classOf })).toThrow(
    /but no host of group web runs that image/,
  )
})

test("rejects the surge strategy unless every host's driver can launch a replacement instance", () => {
  const of = (surges: boolean[]) => ({
    ...draft(3),
    roster: draft(3).roster.map((one, at) => ({ ...one, surges: surges[at]! })),
  })
  const context = { policy: policy(), groupSize: 3, now: 0 as Millis, tagOf, classOf }
  const request = { strategy: 'surge', maxUnavailable: 3 } as const
  const able = of([true, true, true])
  const plan = composePlan(able, request, context)
  expect(plan).toMatchObject({ strategy: 'surge', maxUnavailable: 3, canary: 0, waves: [] })
  expect(warnings(plan, able).join()).not.toMatch(/down at once/)
  expect(() => composePlan(of([true, false, true]), request, context)).toThrow(
    /instance driver .* layer app of n1 uses a different driver; use --strategy rolling/,
  )
})

test.each([
  [10, 3, undefined, 3],
  [10, '25%', undefined, 2], // rounded down
  [3, '25%', undefined, 1], // never rounded down to zero
  [10, 5, 2, 2], // the policy's budget wins
  [10, '50%', '20%', 2],
  [10, 1, '90%', 1],
  [2, 9, 1, 1],
  [1, 9, undefined, 1], // capped at the group size
])(
  "with %i nodes, --max-unavailable %s and a policy budget of %s, the plan's maxUnavailable is %i",
  (size, wanted, budget, expected) => {
    expect(compose(size, { maxUnavailable: wanted }, budget).maxUnavailable).toBe(expected)
  },
)

test('orders a drained host last so that it is not chosen as a canary', () => {
  const { roster } = draft(6)
  for (const { node } of roster) {
    const drafted = draft(6, { roster: roster.map(entry => ({ ...entry, drained: entry.node === node })) })
    const context = { policy: policy(), groupSize: 6, now: 0 as Millis, tagOf, classOf }
    expect(composePlan(drafted, { strategy: 'canary', orderBy: 'rack' }, context).roster.at(-1)).toBe(node)
  }
})

test('computes a percentage budget from the whole group rather than the selected hosts', () => {
  expect(compose(4, { maxUnavailable: 4 }, '25%', 16).maxUnavailable).toBe(4)
  expect(compose(4, { maxUnavailable: 4 }, '25%', 4).maxUnavailable).toBe(1)
})

test('a plan lists each node once and alternates between zones, regardless of the input order', async () => {
  await fc.assert(
    fc.property(fc.shuffledSubarray(NODES, { minLength: 1 }), nodes => {
      const from = draft(24)
      const roster = from.roster.filter(entry => nodes.includes(entry.node))
      const context = { policy: policy(), groupSize: 24, now: 0 as Millis, tagOf, classOf }
      const sorted = composePlan({ ...from, roster }, {}, context).roster
      const shuffled = composePlan(
        { ...from, roster: nodes.map(node => roster.find(entry => entry.node === node)!) },
        {},
        context,
      ).roster
      expect(shuffled).toEqual(sorted)
      expect(new Set(sorted)).toEqual(new Set(nodes))
      const zones = new Set(roster.map(entry => entry.zone)).size
      const first = sorted.slice(0, zones).map(node => roster.find(entry => entry.node === node)!.zone)
      expect(new Set(first).size).toBe(zones)
    }),
    { numRuns: 50 },
  )
})

test('the host that is updated first varies with the image digest', () => {
  const context = { policy: policy(), groupSize: 24, now: 0 as Millis, tagOf, classOf }
  const firsts = ['a', 'b', 'c', 'd', 'e', 'f'].map(
    fill =>
      composePlan(draft(24, { image: { digest: image(fill), version: 'x:1', reversible: true } }), {}, context)
        .roster[0],
  )
  expect(new Set(firsts).size).toBeGreaterThan(1)
})

test('--canary implies the canary strategy and conflicts with the rolling strategy', () => {
  expect(compose(5, { canary: 2 })).toMatchObject({ strategy: 'canary', canary: 2, maxFailed: 1 })
  expect(compose(5, { strategy: 'canary' })).toMatchObject({ canary: 1 })
  expect(() => compose(5, { strategy: 'rolling', canary: 2 })).toThrow(/--canary needs/)
})

test('taking all hosts down requires --strategy at-once and a budget that allows it', () => {
  expect(() => compose(3, { maxUnavailable: 3 })).toThrow(
    /all 3 hosts of the group down at once; if you intend that, use --strategy at-once/,
  )
  expect(() => compose(3, { maxUnavailable: '100%' })).toThrow(/--strategy at-once/)
  expect(compose(3, { strategy: 'at-once' })).toMatchObject({ maxUnavailable: 3, maxFailed: 1 })
  expect(() => compose(3, { strategy: 'at-once' }, '50%')).toThrow(/the policy allows 1 of the hosts in group web/)
  expect(() => compose(3, { strategy: 'at-once', maxUnavailable: 1 })).toThrow(/cannot be used with --max-unavailable/)
})

test.each<[number, (number | string)[], number[]]>([
  [24, ['1%', '10%', '50%', '100%'], [1, 3, 12, 24]],
  [24, ['1%', '2%', '3%'], [1, 24]], // empty waves are dropped, and the last covers all hosts
  [3, [1, 2, 9], [1, 2, 3]],
  [1, ['50%'], [1]],
  [24, [6, 3, 12], [6, 12, 24]],
])('with %i nodes, converts the waves %j to the cumulative host counts %j', (size, waves, expected) => {
  expect(compose(size, { waves })).toMatchObject({ strategy: 'waves', waves: expected, soak: 300_000, maxFailed: 1 })
})

test('rejects --waves and --soak with a strategy that does not use them', () => {
  expect(() => compose(3, { strategy: 'rolling', waves: ['50%'] })).toThrow(/--waves needs/)
  expect(() => compose(3, { soak: 1_000 })).toThrow(/--soak needs.*--analysis/)
  expect(compose(3, { canary: 1, soak: 1_000 })).toMatchObject({ soak: 1_000 })
})

test("records each node's zone in the plan when maxPerZone is set", () => {
  const plan = compose(7, { maxPerZone: 2, maxUnavailable: 3 })
  const standing = plan.roster.map((_, at) => plan.zones!.names[plan.zones!.of[at]!])
  expect(plan.zones).toMatchObject({ cap: 2, names: ['z0', 'z1', 'z2'] })
  expect(standing).toEqual(plan.roster.map(node => `z${NODES.indexOf(node) % 3}`))
})

test('orders hosts numerically by a tag and puts untagged hosts last', () => {
  const order = compose(24, { orderBy: 'rack' }).roster.map(node => racks.get(node))
  const expected = ['8', '9', '10', undefined].flatMap(rack => new Array<string | undefined>(6).fill(rack))
  expect(order).toEqual(expected)
})

test('records orderBy in the plan unless the value is too long for a tag name', () => {
  expect(compose(4, { orderBy: 'rack' }).orderBy).toBe('rack')
  expect(compose(4, { orderBy: 'x'.repeat(1_000) })).not.toHaveProperty('orderBy')
})

test('the estimated duration includes the host updates, the soak times and the final analysis period', () => {
  const request = { maxUnavailable: 2, minHealthy: 20_000, deadline: 60_000, analysis: 7_000 }
  // Updating ten nodes two at a time takes five rounds. Each round takes 10 s to start plus 20 s of minHealthy.
  expect(estimate(compose(10, request), NOON)).toEqual({ likely: 157_000, atMost: 307_000, begins: NOON })
  // Waves of 1, 4 and 5 nodes take 1 + 2 + 3 rounds, plus two soak periods between the waves.
  const waves = compose(10, { ...request, waves: [1, 5, 10], soak: 1_000 })
  expect(estimate(waves, NOON).likely).toBe(6 * 30_000 + 2 * 1_000 + 7_000)
  // Each zone updates one node at a time. The zones have 4, 3 and 3 nodes, so the rollout takes four rounds.
  expect(estimate(compose(10, { ...request, maxUnavailable: 9, maxPerZone: 1 }), NOON).likely).toBe(4 * 30_000 + 7_000)
  const window = parseWindow('0 2 * * */1h')
  expect(estimate(compose(10, { ...request, window: [window] }), NOON).begins).toBe(Date.parse('2026-06-02T02:00:00Z'))
})
const NOON = Date.parse('2026-06-01T12:00:00Z') as Millis

test('scales the default deadline with minHealthy and rejects a deadline that is too short', () => {
  const times = (request: PlanRequest): number[] => {
    const { minHealthy, deadline } = compose(3, request)
    return [minHealthy, deadline]
  }
  expect(times({})).toEqual([30_000, 300_000])
  expect(times({ minHealthy: 600_000 })).toEqual([600_000, 1_200_000])
  expect(() => times({ minHealthy: 60_000, deadline: 60_000 })).toThrow(/no time to start/)
})

test('warns about risky plan settings', () => {
  const said = (request: PlanRequest, size = 9): string => warnings(compose(size, request), draft(size)).join('\n')
  expect(said({ maxUnavailable: 2 })).toBe('')
  expect(said({ maxUnavailable: 5 })).toMatch(/5 of 9 hosts may be down at once.*half/)
  expect(said({ maxUnavailable: 3 })).toMatch(/all 3 hosts of zone z0.*--max-per-zone/)
  expect(said({ maxUnavailable: 3, maxPerZone: 1 })).toBe('')
  expect(said({ strategy: 'at-once' })).toMatch(/all 9 hosts go down at the same time/)
  expect(said({ minHealthy: 0 })).toMatch(/--min-healthy 0s/)
  expect(said({ maxFailed: 10 })).toMatch(/can never roll back automatically/)
  expect(said({ force: true })).toMatch(/--force/)
  const down = [{ node: NODES[0]!, name: 'old' }]
  expect(warnings(compose(9, { maxUnavailable: 2 }), draft(9, { down }))).toEqual([
    expect.stringMatching(/^1 host is down \(old\) .* budget of 2: only 1 can be updated/),
  ])
  expect(warnings(compose(9, {}), draft(9, { down }))).toEqual([
    expect.stringMatching(/budget of 1: no host can be updated until/),
  ])
  const first = composePlan(
    draft(9, { previous: null }),
    {},
    { policy: policy(), groupSize: 9, now: NOON, tagOf, classOf },
  )
  expect(warnings(first, draft(9))).toEqual([expect.stringMatching(/no image to go back to/)])
})

test('maxFailed defaults to half the group size, rounded up and capped at 3', () => {
  expect([1, 2, 3, 4, 5, 9].map(size => compose(size, {}).maxFailed)).toEqual([1, 1, 2, 2, 3, 3])
})

test('warns if a rollback would move a host to an image other than the one it runs now', () => {
  const drafted = draft(3)
  const digests = [drafted.previous, image('c'), null]
  const roster = drafted.roster.map((one, at) => ({ ...one, digest: digests[at]!, version: `shop:${at}` }))
  expect(warnings(compose(3, {}), { ...drafted, roster })).toEqual([
    'a rollback would move every host to shop:0, although n1 runs a different image now',
  ])
})

test.each<[PlanRequest, string[]]>([
  [{ maxUnavailable: 5 }, ["max-unavailable is lowered from 5 to 3, the policy's budget for group web"]],
  [{ maxUnavailable: '0%' }, [expect.stringContaining('raised from 0% to 1')]],
  [{ waves: [2, 2, 5] }, [expect.stringContaining('waves 2,2,5 are adjusted to 2,5,10')]],
  [{ waves: ['50%', '20%'] }, [expect.stringContaining('waves 50%,20% are adjusted to 5,10')]],
  [{ waves: [1, '50%'], maxUnavailable: '25%' }, []],
  [{ waves: [1, '100%'], orderBy: 'rack' }, []],
  [{ strategy: 'waves' }, []],
])('reports where the plan differs from the requested settings %j, if anywhere', (request, expected) => {
  expect(adjustments(request, compose(10, request, 3), () => ({ rack: '1' }))).toEqual(expected)
})

test('requires --force to revert an irreversible image even if no host runs it', () => {
  const drafted = draft(3, { lineage: [past('a'), past('b')], goesBackPast: 'shop:c' })
  expect(() => composePlan(drafted, {}, CONTEXT)).toThrow(/irreversible image shop:c,/)
  expect(() => composePlan(drafted, { force: true }, CONTEXT)).not.toThrow()
})

test('requires --force to go back past an irreversible image to one that the history has forgotten', () => {
  expect(() => composePlan(draft(3, { goesBackPast: 'shop:c' }), {}, CONTEXT)).toThrow(/irreversible image shop:c,/)
})

test('requires --force to skip a barrier that no member has, and only if a host of the plan needs it', () => {
  const milestone = { image: image('c'), version: 'shop:c', barrier: true, irreversible: false, followers: [] }
  const behind = draft(3).roster.map(host => ({ ...host, digest: image('d') }))
  const drafted = draft(3, { milestones: [milestone], lostBarriers: [image('c')], roster: behind })
  expect(() => composePlan(drafted, {}, CONTEXT)).toThrow(/n0 must first install the barrier shop:c, .*--force/)
  const forced = composePlan(drafted, { force: true }, CONTEXT)
  expect(forced.milestones).toEqual([{ ...milestone, barrier: false }])
  expect(warnings(forced, drafted)).toContainEqual(expect.stringContaining('all hosts will skip it'))
  const roster = drafted.roster.map(host => ({ ...host, digest: image('c') }))
  expect(composePlan({ ...drafted, roster }, { force: true }, CONTEXT).milestones).toEqual([milestone])
})

test('warns about hosts that may skip an image built with --barrier', () => {
  const expiringBarriers = [true, false].map(expired => ({ version: 'shop:c', expired, hosts: ['n1'] }))
  expect(warnings(compose(9, {}), draft(9, { expiringBarriers }))).toEqual([
    expect.stringMatching(/^barrier shop:c .* is no longer in the history .*\(n1\)/),
    expect.stringMatching(/^barrier shop:c .* may soon be dropped .*\(n1\)/),
  ])
})
