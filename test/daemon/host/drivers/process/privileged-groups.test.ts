import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeEach, expect, it, vi } from 'vitest'
import { releaseAccount } from '../../../../../daemon/host/drivers/process/accounts.ts'
import { lab } from '../support.ts'

const PRIVILEGED = ['docker', 'podman', 'lxd', 'incus-admin', 'libvirt', 'microk8s', 'snap_microk8s']
const GROUPS = [...PRIVILEGED, 'shop-uploads']
const gidOf = (group: string) => 64_100 + GROUPS.indexOf(group)
const place = lab()

const fakeGetent = (script: string) =>
  writeFileSync(join(place.directory, 'getent'), `#!/bin/sh\n${script}\n`, { mode: 0o755 })

beforeEach(() => {
  const entries = GROUPS.map(group => `${group}:x:${gidOf(group)}:`).join('\n')
  fakeGetent(`echo '${entries}' | grep -E "(^|:)$2:" || exit 2`)
  vi.stubEnv('PATH', `${place.directory}:${process.env.PATH}`)
})
afterEach(() => vi.unstubAllEnvs())
afterAll(() => place.close())

it.each(PRIVILEGED)('refuses a release in the group %s, by name or id, unless releaseUsers allows it', async group => {
  for (const user of [`60001:${group}`, `60001:${gidOf(group)}`]) {
    await expect(releaseAccount(user, undefined)).rejects.toThrow('releaseUsers')
    expect(await releaseAccount(user, [user])).toMatchObject({ gid: gidOf(group) })
  }
})

it('allows a release in an ordinary group', async () => {
  expect(await releaseAccount('60001:shop-uploads', undefined)).toMatchObject({ gid: gidOf('shop-uploads') })
})

it('allows a release in a group id that has no name', async () => {
  expect(await releaseAccount('60001', undefined)).toMatchObject({ uid: 60_001, gid: 60_001 })
})

it.each([
  ['exits with an error', 'exit 1'],
  ['is killed', 'kill $$'],
])('refuses a release if the group lookup %s', async (_, script) => {
  fakeGetent(script)
  await expect(releaseAccount('60001:64200', undefined)).rejects.toThrow('"getent group 64200" failed')
})

it('reads groups from /etc/group on a host without getent', async () => {
  const disk = execFileSync('/usr/bin/getent', ['group', 'disk'], { encoding: 'utf8' }).split(':')[2]
  vi.stubEnv('PATH', join(place.directory, 'missing'))
  await expect(releaseAccount(`60001:${disk}`, undefined)).rejects.toThrow('it is privileged')
  await expect(releaseAccount('60001:disk', undefined)).rejects.toThrow('it is privileged')
  expect(await releaseAccount('60001', undefined)).toMatchObject({ gid: 60_001 })
})
