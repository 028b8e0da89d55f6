import { chown, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { releaseAccount } from '../../../../../daemon/host/drivers/process/accounts.ts'
import { createOwnUsers } from '../../../../../daemon/host/drivers/process/own-users.ts'
import { lacks } from '../../../../support/needs.ts'

let dir: string
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'fleetd-own-users-'))
})
afterEach(() => rm(dir, { recursive: true }))

/** The users of a host on which only `free` ids have no account. By default, all are free. */
const usersWith = (free?: readonly number[]) => createOwnUsers(dir, async id => free?.includes(id) === false)

test('an app keeps its id when the daemon restarts, although a better one has become free', async () => {
  expect(await usersWith([50_007]).claim('blog')).toBe(50_007)
  expect([await usersWith().find('blog'), await usersWith().claim('blog')]).toEqual([50_007, 50_007])
})

test('looking up an id records nothing', async () => {
  const id = await usersWith().find('blog')
  expect(await readdir(dir)).toEqual([])
  expect(await usersWith().claim('blog')).toBe(id)
})

test('apps that start together get different ids, until there are none left', async () => {
  const users = usersWith([50_001, 50_002])
  expect((await Promise.all(['blog', 'db'].map(users.claim))).sort()).toEqual([50_001, 50_002])
  await expect(users.claim('wiki')).rejects.toMatchObject({ code: 'refused' })
})

test.each(['', '{"blog":0}', '[1'])('an app gets the same id again if the record is damaged (%j)', async text => {
  const id = await usersWith().claim('blog')
  await writeFile(join(dir, 'app-users.json'), text)
  expect(await usersWith().claim('blog')).toBe(id)
})

test.skipIf(lacks('root'))("an app does not get the id that owns an undeployed app's data", async () => {
  const id = await usersWith().find('blog')
  await mkdir(join(dir, 'data/db'), { recursive: true })
  await chown(join(dir, 'data/db'), id, id)
  expect(await usersWith().claim('blog')).toBe(id + 1)
})

test('releaseUsers allows auto unless it is empty, but not with a privileged or unlisted group', async () => {
  expect(await releaseAccount('auto', ['shop'], '50001:50001')).toMatchObject({ uid: 50_001, gid: 50_001 })
  await expect(releaseAccount('auto', [], '50001:50001')).rejects.toThrow('releaseUsers is empty')
  await expect(releaseAccount('auto:1', ['shop'], '50001:1')).rejects.toThrow('releaseUsers is shop')
  await expect(releaseAccount('auto:0', undefined, '50001:0')).rejects.toThrow('it is privileged')
})
