import { describe, expect, test } from 'vitest'
import { labelsOf } from '../../../daemon/rollout/host-labels.ts'
import {
  imagesForFailover,
  imagesToKeep,
  type RetentionView,
  releasesOf,
} from '../../../daemon/rollout/retained-images.ts'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, FEATURES, type Plan, RUNS_RELEASES } from '../../../protocol/index.ts'
import { image, knownPlans, NODES } from '../../rollout/ledger/fixtures.ts'
import { type Group, group, placedOn } from '../../rollout/ledger/group.ts'
import { memberView } from '../../support/members.ts'

const VERSIONS = ['v1', 'v2', 'v3', 'b1', 'b2']
const named = (images: readonly Digest[]): string[] => VERSIONS.filter(version => images.includes(image(version)))
const after = (...versions: string[]): Partial<Plan> => ({
  lineage: versions.map(version => ({ image: image(version), version, barrier: version.startsWith('b') })),
})
const onV2 = (rest: Partial<Plan> = {}): Group =>
  group()
    .roll('v1', rest)
    .roll('v2', { ...rest, ...after('v1') })
const startV3 = (): Group => onV2().start('v3', after('v1', 'v2'))

/** A member that stores the versions in `has`. If it `runs` a version, it has the layer. */
const host = (at: number, has: string[] = [], { runs, ...rest }: Partial<MemberSnapshot> & { runs?: string } = {}) =>
  memberView(`n${at}`, {
    id: NODES[at]!,
    group: 'web',
    features: [...FEATURES, RUNS_RELEASES],
    whole: has.map(image),
    layers: runs === undefined ? [] : ([{ layer: 'app', digest: image(runs) }] as never),
    ...rest,
  })
const viewOf = (self: MemberSnapshot, members: MemberSnapshot[]): RetentionView => ({
  self: self.id,
  members,
  plans: knownPlans,
  isWhole: digest => self.whole.includes(digest),
})

/** Returns what each member keeps. */
const kept = (ledger: Group, members: MemberSnapshot[]): string[][] =>
  members.map(self => {
    const known = { plan: ledger.plan().body, ledger: ledger.value, isOwn: self.layers.length > 0 }
    const { own, spare } = imagesToKeep(viewOf(self, members), known)
    return named([...own, ...spare])
  })

test.each<[string, () => Group, string[]]>([
  ['has completed', () => startV3().finish(), ['v2', 'v3']],
  ['is running', startV3, ['v1', 'v2', 'v3']],
  ['was aborted', () => startV3().order('abort'), ['v1', 'v2', 'v3']],
  ['has failed', () => startV3().step(NODES[0]!, 'rolledback'), ['v1', 'v2']],
  ['was undone', () => startV3().finish().order('undo').finish(), ['v1', 'v2']],
  ['only restarted the app', () => onV2().roll('v2', { purpose: 'restart', ...after('v1', 'v2') }), ['v1', 'v2']],
  ['removed the app', () => onV2().roll('shop:undeployed', after('v1', 'v2')), []],
])('if the last rollout %s, keeps the target and the release to roll back to', (_, history, expected) => {
  const ledger = history()
  expect(named(releasesOf({ plan: ledger.plan().body, ledger: ledger.value }, knownPlans))).toEqual(expected)
})

test('keeps the releases for either outcome of a plan if the ledger is unknown or out of date', () => {
  for (const ledger of [undefined, onV2().value])
    expect(named(releasesOf({ plan: startV3().plan().body, ledger }, knownPlans))).toEqual(['v1', 'v2', 'v3'])
})

describe('a node that does not run the app', () => {
  const BOTH = ['v1', 'v2']
  const replica = host(6, BOTH, { runs: 'v2' })

  test('keeps its copy only if it is the second holder', () => {
    expect(kept(onV2(), [host(0, BOTH), host(1, BOTH), replica])).toEqual([BOTH, [], BOTH])
    expect(kept(onV2(), [host(0, BOTH), host(5, BOTH, { runs: 'v2' }), replica])[0]).toEqual([])
  })

  test.each<Partial<MemberSnapshot>>([
    { status: 'failed' },
    { status: 'left' },
    { class: 'intermittent' },
    { features: ['releases'] },
    { group: 'other' },
  ])('does not count on a holder with %j', unreliable => {
    expect(kept(onV2(), [host(0, BOTH, unreliable), host(1, BOTH), replica])[1]).toEqual(BOTH)
  })

  test('keeps the releases of a group of devices', () => {
    const members = [host(0, BOTH, { group: 'shore' }), host(1, BOTH, { class: 'intermittent', runs: 'v2' })]
    expect(kept(onV2(), members)).toEqual([BOTH, BOTH])
  })
})

test('two hosts keep the newest barrier, and every barrier that a member has yet to pass', () => {
  const ledger = group().roll('v2', after('v1', 'b1', 'b2', 'v3'))
  const hosts = [0, 1, 2].map(at => host(at, ['b1', 'b2'], { runs: 'v2' }))
  const barriers = (members: MemberSnapshot[]) => kept(ledger, members).map(all => all.filter(each => each[0] === 'b'))
  expect(barriers(hosts)).toEqual([['b2'], ['b2'], []])
  const away = host(3, [], { runs: 'v1', status: 'failed' })
  expect(barriers([...hosts, away])).toEqual([['b1', 'b2'], ['b1', 'b2'], [], []])
})

describe('the second copy of an app that can fail over', () => {
  const BOTH = ['v1', 'v2']
  const placed = placedOn(NODES[0]!)
  const replica = host(0, BOTH, { runs: 'v2' })
  /** Returns the live members that fetch something, with what they fetch. */
  const fetching = (members: MemberSnapshot[], ledger = onV2(placed)): string[] =>
    members
      .filter(({ status }) => status === 'alive')
      .map(self => [self.name, ...named(imagesForFailover(viewOf(self, members), ledger.value, labelsOf))].join(' '))
      .filter(line => line.includes(' '))

  test('is fetched by exactly one host, together with the release to roll back to', () => {
    expect(fetching([replica, host(1), host(2), host(3)])).toEqual([expect.stringMatching(/^n[123] v1 v2$/)])
    expect(fetching([replica, host(1), host(2), host(3, BOTH)])).toEqual([])
  })

  test.each(['failed', 'left'] as const)('is fetched again when its holder has %s', status => {
    expect(fetching([replica, host(1, BOTH, { status }), host(2)])).toEqual(['n2 v1 v2'])
  })

  test('goes to another zone, even if two hosts of the first have it', () => {
    expect(fetching([replica, host(1, BOTH), host(2), host(3, [], { zone: 'b' })])).toEqual(['n3 v1 v2'])
  })

  test('goes to a host that could take the replica, or else to any host of the group', () => {
    const ledger = onV2({ ...placed, placement: { ...placed.placement!, hosts: ['n0', 'n3'] } })
    expect(fetching([replica, host(1), host(2), host(3)], ledger)).toEqual(['n3 v1 v2'])
    expect(fetching([replica, host(1)], ledger)).toEqual(['n1 v1 v2'])
  })

  test('is not left to a device, or to a host that is full', () => {
    const members = [replica, host(1, [], { class: 'intermittent' }), host(2, [], { full: true }), host(3)]
    expect(fetching(members)).toContain('n3 v1 v2')
  })

  test('is not made of an app without failover', () => {
    const ledger = onV2({ ...placed, placement: { ...placed.placement!, failover: null } })
    expect(fetching([replica, host(1)], ledger)).toEqual([])
  })
})
