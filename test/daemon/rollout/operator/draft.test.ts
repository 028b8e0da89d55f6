import { describe, expect, test } from 'vitest'
import { asIfAborted, draftOf, type Member } from '../../../../daemon/rollout/operator/draft.ts'
import { type Digest, LIMITS, type Plan } from '../../../../protocol/index.ts'
import { nextOnUpgradePath } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { type Group, group } from '../../../rollout/ledger/group.ts'

/** In these tests, the images whose version starts with `b` are barriers. */
const BARRIERS = ['b', 'b1', 'b2'].map(image)
const images = {
  manifestOf: async (digest: Digest) => ({ barrier: BARRIERS.includes(digest), reversible: true }),
  isHeld: () => true,
}

const draftFor = ({ value }: Group, version: string, members: Member[] = [], past = images) =>
  draftOf(
    { value, plans: knownPlans },
    { layer: 'app', image: image(version), coordination: 'group', select: {} },
    members,
    new Set(),
    { hosts: new Set(NODES), change: {} },
    past,
  )

/** Starts a rollout with a plan that is drafted as the daemon and fleetctl would. */
async function start(ledger: Group, version: string, rest: Partial<Plan> = {}, past = images): Promise<Group> {
  const { lineage, milestones, followsIrreversible } = await draftFor(ledger, version, [], past)
  return ledger.start(version, {
    lineage: lineage.map(({ image, version, barrier }) => ({ image, version, barrier })),
    ...(milestones && { milestones }),
    ...(followsIrreversible && { followsIrreversible, reversible: false }),
    ...rest,
  })
}

async function roll(ledger: Group, ...versions: string[]): Promise<Group> {
  for (const version of versions) (await start(ledger, version)).finish()
  return ledger
}

const many = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name}${at}`)
const next = (ledger: Group, from: string): string => nextOnUpgradePath(ledger.plan().body, image(from)).version

const device = (version: string | null, features: string[] = []) =>
  ({
    id: NODES[0],
    name: `on-${version}`,
    group: 'web',
    status: 'away',
    features,
    layers: [{ layer: 'app', digest: version && image(version) }],
  }) as unknown as Member

test('a draft plan lists the irreversible images whose rollouts were aborted', async () => {
  const ledger = group().roll('v1').start('v2', { reversible: false }).order('abort')
  const draft = await draftFor(ledger, 'v1')
  expect(draft.abortedIrreversible).toEqual([image('v2')])
})

test('detects a downgrade past an irreversible image, even if the rollout of that image was aborted', async () => {
  const ledger = group().roll('v1').start('v2', { reversible: false }).step(NODES[0]!).order('abort').roll('v3')
  ledger.start('v4').order('abort').roll('v5')
  expect((await draftFor(ledger, 'v1')).goesBackPast).toBe('v2')
  for (const version of ['v2', 'v3', 'v5', 'v6']) expect((await draftFor(ledger, version)).goesBackPast).toBeUndefined()
})

test('lists the hosts whose fleetd is too old to see a barrier once it expires from the history', async () => {
  const ledger = group()
  const devices = [device('v1'), device('b'), device('v3'), device(null), device('v1', ['milestones'])]
  for (let at = 1; at <= 24; at++) {
    const version = at === 2 ? 'b' : `v${at}`
    const { lineage, expiringBarriers } = await draftFor(ledger, version, devices)
    const expired = !lineage.some(past => past.version === 'b')
    expect(expiringBarriers, version).toEqual(at < 15 ? undefined : [{ version: 'b', expired, hosts: ['on-v1'] }])
    await roll(ledger, version)
  }
})

describe('a barrier that has left the history', () => {
  test('is installed by the hosts before it, and by no host after it', async () => {
    const ledger = await roll(group(), 'v1', 'b1', 'v2', 'b2', ...many('r', 40))
    expect(ledger.plan().body.lineage.some(({ barrier }) => barrier)).toBe(false)
    const from = ['unknown', 'v1', 'b1', 'v2', 'b2', 'r0', 'r38']
    expect(from.map(version => next(ledger, version))).toEqual(['b1', 'b1', 'b2', 'b2', 'r39', 'r39', 'r39'])
  })

  test('is not installed again by a host that still runs the image of a later, unfinished rollout', async () => {
    const ledger = await roll(group(), 'v1', 'b')
    ;(await start(ledger, 'aborted')).order('abort')
    ;(await start(ledger, 'b', { purpose: 'restart', select: undefined })).finish()
    ;(await start(ledger, 'failed')).step(NODES[0]!, 'rolledback')
    await roll(ledger, ...many('r', 40))
    expect(['v1', 'aborted', 'failed'].map(version => next(ledger, version))).toEqual(['b', 'r39', 'r39'])
  })

  test('is remembered although its manifest is gone, and some plans came from an older fleetctl', async () => {
    const ledger = await roll(group(), 'v1', 'b', 'v2')
    const gone = { ...images, manifestOf: async () => undefined as never }
    for (const [at, version] of many('r', 41).entries())
      (await start(ledger, version, at % 8 === 0 ? {} : { milestones: undefined }, gone)).finish()
    expect(['v1', 'v2', 'r3'].map(version => next(ledger, version))).toEqual(['b', 'r40', 'r40'])
  })

  test('is taken over from the plans of an older fleetd', async () => {
    const ledger = group()
    for (const version of ['v1', 'b', ...many('r', 18)])
      (await start(ledger, version, { milestones: undefined })).finish()
    await roll(ledger, 'new')
    expect(['v1', 'r0'].map(version => next(ledger, version))).toEqual(['b', 'new'])
  })

  test('is dropped once the images after it no longer fit in a plan, and no host goes back to it', async () => {
    const ledger = await roll(group(), 'v1', 'b', 'v2')
    const followers = many('f', LIMITS.milestoneFollowers - 1).map(each => image(each).slice(0, LIMITS.digestPrefix))
    const milestones = [{ ...ledger.plan().body.milestones![0]!, followers }]
    await roll((await start(ledger, 'v3', { milestones })).finish(), 'v4')
    expect(next(ledger, 'v1')).toBe('b')
    await roll(ledger, 'v5')
    expect(ledger.plan().body.milestones).toEqual([])
    expect(next(ledger, 'f0')).toBe('v5')
  })
})

test('a host that goes back to an image before a barrier does not pass through it', async () => {
  expect(next(await roll(group(), 'v0', 'v1', 'b', 'v2', 'v1'), 'v0')).toBe('v1')
})

test('the plans of a layer without barriers and irreversible images list no milestones', async () => {
  expect((await roll(group(), 'v1', 'v2')).plan().body).not.toHaveProperty('milestones')
})

describe('after the rollout of an irreversible image was aborted', () => {
  const aborted = async () =>
    (await start(await roll(group(), 'v1'), 'v2', { reversible: false })).step(NODES[0]!).order('abort')

  test('the next rollout cannot be undone, and pauses if it fails', async () => {
    const ledger = (await start(await aborted(), 'v3')).step(NODES[0]!)
    expect(ledger.attempt({ type: 'undo', reason: '' })).toMatchObject({
      refused: 'denied',
      reason: expect.stringContaining('older than v2'),
    })
    expect(ledger.step(NODES[1]!, 'rolledback').app().phase).toBe('paused')
  })

  test('so it is after a restart and after another abort, until a rollout completes', async () => {
    const ledger = (await start(await aborted(), 'v1', { purpose: 'restart', select: undefined })).finish()
    ;(await start(ledger, 'v3')).order('abort')
    expect((await draftFor(ledger, 'v4')).followsIrreversible).toBe('v2')
    expect((await draftFor(await roll(ledger, 'v4'), 'v5')).followsIrreversible).toBeUndefined()
  })

  test('rollouts are reversible again once all hosts have been forced back', async () => {
    expect((await draftFor(await roll(await aborted(), 'v1'), 'v3')).followsIrreversible).toBeUndefined()
  })

  test('going back needs --force even when the history has forgotten the abort', async () => {
    const ledger = await roll(await aborted(), 'v3')
    for (const _ of many('', 20)) (await start(ledger, 'v3', { purpose: 'restart', select: undefined })).finish()
    expect((await draftFor(ledger, 'v1')).goesBackPast).toBe('v2')
  })

  test('going back needs --force if the only host that runs the image is offline', async () => {
    expect((await draftFor(await aborted(), 'v1', [device('v2')])).goesBackPast).toBe('v2')
    expect((await draftFor(await aborted(), 'v1', [device('v1')])).goesBackPast).toBeUndefined()
  })
})

test.each<[string, Partial<Plan>]>([
  ['an irreversible rollout', { reversible: false }],
  ['a local rollout', { coordination: 'local', strategy: 'at-once' }],
])('a plan that supersedes %s is drafted as it would be after the abort', async (_, settings) => {
  const ledger = (await roll(group(), 'v1')).start('v2', settings)
  const scope = { layer: 'app', coordination: 'group', select: {} } as const
  expect(asIfAborted(ledger.value, { ...scope, supersedes: 1 }, knownPlans)).toBe(ledger.value)
  const drafted = await draftFor(
    { ...ledger, value: asIfAborted(ledger.value, { ...scope, supersedes: 2 }, knownPlans) },
    'v3',
  )
  expect(drafted).toMatchObject({ phase: 'aborted', previous: image('v1') })
  expect(drafted).toEqual(await draftFor(ledger.order('abort'), 'v3'))
})
