import { expect, test } from 'vitest'
import { printable } from '../../../../daemon/api/web/page/format.ts'
import { appHealthOf, healthParts, healthsOn, layerHealthOf } from '../../../../daemon/api/web/page/health.ts'
import type { AppHost, Digest, MemberView } from '../../../../protocol/index.ts'
import { member } from '../http/fake/index.ts'

type Layer = MemberView['layers'][number]

const DIGEST = 'a'.repeat(64) as Digest
const APP: Layer = { layer: 'app', digest: DIGEST, version: 'shop:v1', state: 'running', progress: 1 }

test.each<[string, Partial<MemberView>, Partial<Layer>, string]>([
  ['passes beside a failing layer', { health: 'failing' }, { health: 'passing' }, 'healthy'],
  ['crash-loops', { health: 'failing' }, { health: 'failing' }, 'failing'],
  ['has run to completion', {}, { health: 'passing', completed: 'one-shot' }, 'completed'],
  ['has not been checked', {}, { health: 'unknown' }, 'unknown'],
  ['has nothing installed', {}, { digest: null, state: 'empty' }, 'empty'],
  ['is the installed system', {}, { digest: null, state: 'empty', wholeHost: true, health: 'passing' }, 'healthy'],
  ['is being replaced', {}, { state: 'verifying', health: 'failing' }, 'changing'],
  ['passed before its host failed', { status: 'failed' }, { health: 'passing' }, 'down'],
  ['passed before its host went away', { status: 'away' }, { health: 'passing' }, 'unknown'],
  ['is on a drained host', { drained: 'repairs' }, { health: 'failing' }, 'unknown'],
  ['is on an older daemon that passes', { health: 'passing' }, {}, 'healthy'],
  ['is on an older daemon that fails', { health: 'failing' }, {}, 'failing'],
])('derives the displayed health of a layer that %s', (_, host, layer, expected) => {
  expect(layerHealthOf(member('a', host), { ...APP, ...layer })).toBe(expected)
})

test("an image's health bar counts only healthy hosts as green", () => {
  const members = [
    member('good', { layers: [{ ...APP, health: 'passing' }] }),
    member('crashing', { layers: [{ ...APP, health: 'failing' }] }),
    member('new', { layers: [{ ...APP, digest: null, state: 'empty' }] }),
    member('gone', { status: 'left', layers: [APP] }),
    member('elsewhere', { group: 'db', layers: [APP] }),
  ]
  const fleet = { members: new Map(members.map(each => [each.id, each])), whole: true }
  const barOf = (digest: Digest | null): string[] =>
    healthParts([...healthsOn(fleet, { digest, layer: 'app', group: 'web' }).values()], 3).map(
      ({ count, kind }) => `${count} ${kind}`,
    )
  expect(barOf(DIGEST)).toEqual(['1 ok', '1 bad', '1 rest'])
  expect(barOf(null)).toEqual(['1 unsure', '2 rest'])
})

test('a device that has stopped answering is not shown as healthy, although it is still listed as alive', () => {
  const ship = member('ship', { class: 'intermittent', layers: [{ ...APP, health: 'passing' }] })
  const fleet = { members: new Map([[ship.id, ship]]), whole: true }
  const healthOf = (host: Partial<AppHost>) =>
    appHealthOf(fleet, { app: 'app', target: null }, { node: ship.id, ...host })
  expect([healthOf({}), healthOf({ lastSeen: ship.since })]).toEqual(['healthy', 'unknown'])
})

test.each([{}, { completed: 'program' } as const])('a layer that is behind its target is not green: %j', rest => {
  const host = member('a', { layers: [{ ...APP, health: 'passing', ...rest }] })
  const fleet = { members: new Map([[host.id, host]]), whole: true }
  expect(appHealthOf(fleet, { app: 'app', target: { digest: 'b'.repeat(64) } }, { node: host.id })).toBe('other')
})

test('strips ANSI colours from logs and escapes control and bidi characters', () => {
  expect(printable('\u001b[1;31mfehlgeschlagen\u001b[0m\tü 👩‍💻\r\nnext')).toBe('fehlgeschlagen\tü 👩‍💻\nnext')
  expect(printable('a\rb\u0000\u202ec\u001b]0;title')).toBe('a\\u000db\\u0000\\u202ec\\u001b]0;title')
})
