import { expect, test } from 'vitest'
import * as z from 'zod'
import { deployKeys } from '../../packaging/reference/keys/deploy.ts'
import { fleetdKeys } from '../../packaging/reference/keys/fleetd.ts'
import { describeKeys } from '../../packaging/reference/keys/from-zod.ts'
import { type Key, keysIn } from '../../packaging/reference/keys/types.ts'
import { prose } from '../../packaging/reference/markdown.ts'
import { deployYamlPage } from '../../packaging/reference/pages/deploy-yaml.ts'
import { fleetdYamlPage } from '../../packaging/reference/pages/fleetd-yaml.ts'

const flatten = (keys: readonly Key[]): Key[] => keys.flatMap(key => [key, ...flatten(keysIn(key.shape))])

test.each([
  ['deploy.yaml', deployKeys, deployYamlPage],
  ['fleetd.yaml', fleetdKeys, fleetdYamlPage],
])('the reference page for %s describes every key', (_, keysOf, pageOf) => {
  const [keys, page] = [flatten(keysOf()), pageOf()]
  expect(keys.length).toBeGreaterThan(100)
  expect(keys.filter(({ description }) => !page.includes(prose(description)))).toEqual([])
})

test('generating the config reference throws if a nested key has no description', () => {
  const schemas = { jobs: z.array(z.strictObject({ retries: z.number() })) }
  expect(() => describeKeys(schemas, { jobs: 'Jobs.' })).toThrow('jobs.retries has no description')
})

test('throws if a description is given for a nonexistent config key', () => {
  expect(() => describeKeys({}, { jobs: 'Jobs.' })).toThrow('jobs is not a key')
})
