import { expect, test } from 'vitest'
import * as z from 'zod'
import { filtered } from '../../../../daemon/api/http/filter.ts'
import { publicView, WEB_ROUTES } from '../../../../daemon/api/web/public-view.ts'
import { ROUTES } from '../../../../protocol/api/routes.ts'
import type { Route, RouteName } from '../../../../protocol/index.ts'
import type { Schema } from '../http/json-schema.ts'

const TEXT = 'free text'
const filter = publicView('not for you')

/** Builds a sample value for `schema` with every field present and TEXT in every free-form string. */
function sampleOf(schema: Schema): unknown {
  const choice = (schema.anyOf ?? schema.oneOf ?? schema.allOf)?.[0]
  if (choice !== undefined) return sampleOf(choice)
  // Use the last enum value. For the cause of a tainted slot this is `promise` (a failed host check), the most
  // sensitive case.
  if (schema.enum !== undefined) return schema.enum.at(-1)
  if ([schema.type].flat().includes('string')) return schema.pattern === undefined ? TEXT : 'name'
  if (schema.type === 'array') return [sampleOf(schema.items ?? {})]
  if (schema.type !== 'object') return 1
  return Object.fromEntries(Object.entries(schema.properties ?? {}).map(([key, each]) => [key, sampleOf(each)]))
}

function pathsOfText(value: unknown, path: string): string[] {
  if (typeof value !== 'object' || value === null) return value === TEXT ? [path] : []
  return Object.entries(value).flatMap(([key, each]) =>
    pathsOfText(each, Array.isArray(value) ? path : `${path}.${key}`),
  )
}

/** Matches fields that are safe to show because they hold only a name, an address or a code. */
const NAMES =
  /\.(name|nodeName|holders|version|upgradedFrom|addrs|addresses|api|apiFingerprint|dataDir|features|taint|kind|cause|code|what|by|orderBy|coordination|irreversible|users)$/
/**
 * Matches fields that explain a blocked rollout. They are safe to show, because they hold only states and the names of
 * hosts and images.
 */
const BLOCKERS = /\.(blocked|missingImage|remedy|alternatives)\./

test('exposes only allowlisted free-text fields', () => {
  const shown = Object.entries(WEB_ROUTES).flatMap(([name, view]) => {
    const { result, events }: Route = ROUTES[name as RouteName]
    if (view === 'private' || name === 'GET /v1/images/:ref') return []
    const sample = sampleOf(z.toJSONSchema((events ?? result)!, { io: 'input', unrepresentable: 'any' }) as Schema)
    return pathsOfText(filter(name as RouteName)(sample), '')
  })
  expect([...new Set(shown.filter(path => !NAMES.test(path) && !BLOCKERS.test(path)))].sort()).toEqual([
    '.alerts.remedy',
    '.alerts.summary',
    '.apps.data.problem',
    '.apps.domains.url',
    '.apps.hosts.standing.remedy',
    '.chain',
    '.consent.reason',
    '.drain.reason',
    '.groups.recover',
    '.layers.stragglers.remedy',
    '.logs.error',
    '.logs.problems.problem',
    '.members.drained',
    '.members.needsUpgrade.reason',
  ])
})

test("hides a release's manifest, which contains run settings, but shows the manifests of other images", () => {
  const show = filter('GET /v1/images/:ref')
  expect(show({ manifest: { name: 'os' } })).toEqual({ manifest: { name: 'os' } })
  expect(() => show({ manifest: { release: { run: {} } } })).toThrow('not for you')
})

test('denies public access to a private API route', () => {
  expect(() => filter('GET /v1/manifests/:digest')).toThrow('not for you')
})

test("shows a rollout's pause reason, but withholds the status reason of a rollout with a failed host", () => {
  const show = filter('GET /v1/rollouts/:group')
  expect(show({ failed: 0, reason: 'paused for lunch' })).toMatchObject({ reason: 'paused for lunch' })
  expect(show({ failed: 1, reason: 'n1 failed: exit 1: oops' })).toMatchObject({ reason: '(reason withheld)' })
})

test('shows the failed host of a concurrent rollout but withholds its error text', () => {
  const status = { failed: 1, reason: 'n1 failed: oops', cause: { code: 'host-failed', name: 'n1', detail: 'oops' } }
  expect(filter('GET /v1/rollouts')({ rollouts: [], concurrent: [status] })).toMatchObject({
    concurrent: [{ reason: '(reason withheld)', cause: { name: 'n1', detail: '(reason withheld)' } }],
  })
})

test('withholds private text from every update in a stream', async () => {
  const name = 'GET /v1/members/watch'
  const sent: unknown[] = []
  const handler = async (_: unknown, update: (value: unknown) => Promise<void>): Promise<void> => {
    for (const reason of ['', 'exit 1: oops']) await update({ members: [{ reason }] })
  }
  const watch = filtered(ROUTES[name], handler, filter(name)) as (...args: unknown[]) => Promise<unknown>
  await watch({}, async (value: unknown) => void sent.push(value))
  expect(sent).toEqual([{ members: [{ reason: '' }] }, { members: [{ reason: '(reason withheld)' }] }])
})
