import { expect, test } from 'vitest'
import {
  type Claims,
  MAX_CLAIMS,
  type Observation,
  portsOf,
  updateClaims,
} from '../../../../daemon/host/ports/claims.ts'

const tcp = (first: number, last = first) => ({ protocol: 'tcp' as const, first, last })
const DB = [tcp(5432)]

const use = (name: string, changes: Partial<Observation> = {}): Observation => ({
  name,
  version: 'v1',
  listening: [],
  uids: [],
  published: [],
  declared: [],
  isSettled: false,
  mayTake: undefined,
  ...changes,
})
const db = (changes?: Partial<Observation>) => use('db', changes)
const blog = (changes?: Partial<Observation>) => use('blog', { mayTake: ['blog'], ...changes })

/** Applies the observations in order, and returns the last result. */
const after = (...steps: Observation[][]) =>
  steps.reduce(({ claims }, uses) => updateClaims(claims, uses), updateClaims({} as Claims, []))

test("an owner's users are kept while it is down, and replaced when it runs as others", () => {
  const steps = [[db({ uids: [33, 33] })], [db()]]
  expect(after(...steps).claims.db.uids).toEqual([33])
  expect(after(...steps, [db({ uids: [50_001] })]).claims.db.uids).toEqual([50_001])
})

test.each([
  ['listens on', { listening: DB }],
  ['publishes', { published: [tcp(5000, 5999)] }],
])('a restricted app cannot claim a port that another app %s', (_how, owned) => {
  const { claims, blocked } = after([db(owned), blog()], [db(), blog({ listening: [...DB, tcp(80)], declared: DB })])
  expect(blocked).toEqual(new Map([['blog', { port: 5432, owner: 'db' }]]))
  expect(portsOf(claims, 'blog')).toEqual([tcp(80)])
})

test.each([
  ['the app has no deployer', [db(), blog({ listening: DB, mayTake: undefined })]],
  ['its deployers may deploy the owner too', [db(), blog({ listening: DB, mayTake: ['db'] })]],
  ['the owner is undeployed', [db({ version: undefined }), blog({ listening: DB })]],
  ['the owner has left the host', [blog({ listening: DB })]],
])("an app can take another app's port if %s", (_why, uses) => {
  const { claims, blocked } = after([db({ listening: DB })], uses)
  expect([blocked.size, portsOf(claims, 'blog')]).toEqual([0, DB])
})

test('TCP and UDP ports have separate owners', () => {
  const listening = [{ ...tcp(5432), protocol: 'udp' as const }]
  expect(after([db({ listening: DB })], [db(), blog({ listening })]).blocked.size).toBe(0)
})

test('declaring a port claims nothing, as for a service behind a proxy', () => {
  expect(after([db({ declared: DB })], [db({ declared: DB }), blog({ listening: DB })]).blocked.size).toBe(0)
})

test('apps that already share a port both keep it through a restart', () => {
  const both = [db({ listening: DB, isSettled: true }), blog({ listening: DB })]
  expect(after(both, [both[0]!, blog()], both).blocked.size).toBe(0)
})

test.each([
  ['is down', {}, DB],
  ['is healthy', { isSettled: true }, DB],
  ['starts a new release', { version: 'v2' }, DB],
  ['runs a new release that declares the port', { version: 'v2', isSettled: true, declared: DB }, DB],
  ['runs a new release that does not use the port', { version: 'v2', isSettled: true }, []],
])('the claims of an app that has stopped listening and %s', (_state, changes, kept) => {
  const { claims } = after([db({ listening: DB })], [db(changes)])
  expect(portsOf(claims, 'db')).toEqual(kept)
})

test('a new release keeps an unused port while another app is in its way there', () => {
  const waiting = [db({ version: 'v2', isSettled: true }), blog({ listening: DB })]
  expect(after([db({ listening: DB })], waiting, waiting).blocked.has('blog')).toBe(true)
})

test("a restricted app's container does not take over the claim of an app that is down", () => {
  expect(portsOf(after([db({ listening: DB })], [db(), blog({ published: DB })]).claims, 'db')).toEqual(DB)
})

test("an app cannot keep a port in reserve once an operator's app listens there", () => {
  const steps = [[blog({ listening: DB })], [db({ listening: DB }), blog({ declared: DB })]]
  expect(after(...steps, [db(), blog({ listening: DB })]).blocked.get('blog')).toEqual({ port: 5432, owner: 'db' })
})

test('an app with too many claims keeps those that it uses now', () => {
  const many = Array.from({ length: 1000 }, (_, at) => tcp(10_000 + at))
  const ports = portsOf(after([blog({ listening: many })], [blog({ listening: DB })]).claims, 'blog')
  expect([ports.length, ports[0]]).toEqual([MAX_CLAIMS, DB[0]])
})
