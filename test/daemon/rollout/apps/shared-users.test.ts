import { expect, test } from 'vitest'
import type { Program } from '../../../../daemon/rollout/apps/program-users.ts'
import { sharedUsersIn, sharedUsersOn } from '../../../../daemon/rollout/apps/shared-users.ts'
import { FleetError, type Preflight } from '../../../../protocol/index.ts'

const program = (app: string, more: Partial<Program> = {}): Program => ({
  app,
  user: 'www',
  uid: 33,
  isContainer: false,
  hasSecrets: true,
  hasUnpinnedVolumes: false,
  ...more,
})
const container = (app: string, more: Partial<Program> = {}): Program => program(app, { isContainer: true, ...more })
const NO_SECRETS = { hasSecrets: false }

test.each([
  ['different users', [program('a'), program('b', { uid: 34 })], []],
  ['two containers', [container('a', { hasUnpinnedVolumes: true }), container('b')], []],
  ['a container beside a process with secrets', [container('a', NO_SECRETS), program('b')], []],
  ['a container that starts as root', [container('a', { uid: 0 }), program('b', { uid: 0, ...NO_SECRETS })], []],
  [
    'a process beside a container with secrets',
    [container('a'), program('b')],
    ['a and b run as the same user, www, so b can read the secrets of a'],
  ],
  [
    'a process beside a container with volumes',
    [container('a', { ...NO_SECRETS, hasUnpinnedVolumes: true }), program('b', NO_SECRETS)],
    ['a and b run as the same user, www, so b can redirect the volumes of a to any path on the host'],
  ],
  [
    'a process beside a container with secrets and volumes',
    [container('a', { hasUnpinnedVolumes: true }), program('b')],
    [
      'a and b run as the same user, www, so b can read the secrets of a, and b can redirect the volumes of a to any path on the host',
    ],
  ],
  [
    'three apps, of which one has secrets',
    [program('c', NO_SECRETS), program('b'), program('a', NO_SECRETS)],
    ['a, b and c run as the same user, www, so a and c can read the secrets of b'],
  ],
])('reports the secrets and volumes exposed when apps share a Unix user (%s)', (_title, programs, messages) => {
  expect(sharedUsersIn({ isRoot: true, programs }).map(({ message }) => message)).toEqual(messages)
})

test('advises running fleetd as root when apps share its unprivileged user', () => {
  expect(sharedUsersIn({ isRoot: false, programs: [program('a'), program('b')] })).toMatchObject([
    { message: expect.stringContaining('same user as fleetd'), remedy: expect.stringContaining('run fleetd as root') },
  ])
})

test('uses run.user to detect apps that share a Unix user if the host cannot report its users', async () => {
  const releaseOf = (layer: string, run: object, secrets = {}) =>
    ({ layer, kind: 'tree', release: { layer, run, secrets, select: {} } }) as unknown as Preflight
  const peers = {
    programUsers: () => Promise.reject(new FleetError('not-found', 'no such service')),
    manifest: async () => releaseOf('shop', {}, { KEY: 'version' }) as never,
  }
  const member = { id: 'old', layers: [{ layer: 'shop', digest: 'image' }] } as never
  const ask = (candidate: Preflight) => sharedUsersOn(member, candidate, peers, new AbortController().signal)
  expect(await ask(releaseOf('blog', { user: 'nobody:nogroup' }))).toMatchObject([
    { apps: ['blog', 'shop'], exposed: ['shop'], uid: null, message: expect.stringContaining('did not report') },
  ])
  expect(await ask(releaseOf('blog', { user: 'www' }))).toEqual([])
  expect(await ask(releaseOf('shop', {}))).toEqual([])
})
