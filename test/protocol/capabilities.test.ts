import { expect, test } from 'vitest'
import {
  agentFeature,
  capabilitiesOf,
  capabilitiesOfMembers,
  capabilitiesOfVoters,
  FEATURES,
  isKnownToLack,
  RUNS_RELEASES,
  unknownFeatures,
} from '../../protocol/index.ts'

const V0_2 = ['releases', 'converge', 'signed-orders', 'critical-fields', 'invites']
const missing = (features: readonly string[]): string[] =>
  Object.entries(capabilitiesOf({ features })).flatMap(([name, value]) => (value ? [] : name))

test('this fleetd has every capability but those that depend on the host', () => {
  expect(missing(FEATURES)).toEqual(['acceptsReleases', 'agentArchitecture'])
  expect(missing([...FEATURES, RUNS_RELEASES, agentFeature('arm64')])).toEqual([])
  expect(capabilitiesOf({ features: [agentFeature('arm64')] }).agentArchitecture).toBe('arm64')
})

test('fleetd 0.2 understands releases but not the per-app ledger', () => {
  expect(capabilitiesOf({ features: V0_2 })).toMatchObject({ understandsReleases: true, readsPerAppLedger: false })
})

test('an unknown member and one without a list can do nothing, but only the second is known to lack anything', () => {
  expect(Object.values(capabilitiesOf(undefined)).some(Boolean)).toBe(false)
  expect(Object.values(capabilitiesOf({})).some(Boolean)).toBe(false)
  expect([isKnownToLack(undefined, 'catchesUp'), isKnownToLack({}, 'catchesUp')]).toEqual([false, true])
})

test('the same list is parsed only once', () => {
  expect(capabilitiesOf({ features: V0_2 })).toBe(capabilitiesOf({ features: V0_2 }))
})

const MEMBERS = [
  { id: 'current', status: 'alive', features: FEATURES },
  { id: 'failed', status: 'failed', features: V0_2 },
  { id: 'left', status: 'left' },
]

test('a group is held back by a failed member, but not by one that has left', () => {
  const group = capabilitiesOfMembers(MEMBERS)
  expect([group.allHave('catchesUp'), group.allHave('takesDeltas')]).toEqual([true, false])
  expect(group.lacking('takesDeltas').map(({ id }) => id)).toEqual(['failed'])
})

test('voters are held back by one that has left, but not by an unknown one', () => {
  const directory = { find: (voter: string) => MEMBERS.find(({ id }) => id === voter) }
  expect(capabilitiesOfVoters(['current', 'unknown'], directory).allHave('closesEpochs')).toBe(true)
  expect(capabilitiesOfVoters(['current', 'left', 'unknown'], directory).lacking('closesEpochs')).toEqual(['left'])
})

test('only the names of a newer fleetd are unknown', () => {
  expect(unknownFeatures(['jobs', 'teleport'])).toEqual(['teleport'])
})
