import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { releaseAccount } from '../../../../../daemon/host/drivers/process/accounts.ts'
import { lab } from '../support.ts'

const PRIVILEGED = ['docker', 'podman', 'lxd', 'incus-admin', 'libvirt', 'microk8s', 'snap_microk8s']
const GROUPS = [...PRIVILEGED, 'shop-uploads']
const gidOf = (group: string) => 64_100 + GROUPS.indexOf(group)
const place = lab()

beforeAll(() => {
  const entries = GROUPS.map(group => `${group}:x:${gidOf(group)}:`).join('\n')
  const getent = `#!/bin/sh\necho '${entries}' | grep -E "(^|:)$2:"\n`
  writeFileSync(join(place.directory, 'getent'), getent, { mode: 0o755 })
  vi.stubEnv('PATH', `${place.directory}:${process.env.PATH}`)
})
afterAll(async () => {
  vi.unstubAllEnvs()
  await place.close()
})

it.each(PRIVILEGED)('refuses a release in the group %s, by name or id, unless releaseUsers allows it', async group => {
  for (const user of [`60001:${group}`, `60001:${gidOf(group)}`]) {
    await expect(releaseAccount(user, undefined)).rejects.toThrow('releaseUsers')
    expect(await releaseAccount(user, [user])).toMatchObject({ gid: gidOf(group) })
  }
})

it('allows a release in an ordinary group', async () => {
  expect(await releaseAccount('60001:shop-uploads', undefined)).toMatchObject({ gid: gidOf('shop-uploads') })
})
