import { chmod, chown, link, lstat, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { AppData, accessFor } from '../../../../../daemon/host/drivers/container/access.ts'
import type { Engine } from '../../../../../daemon/host/drivers/container/engine.ts'
import { hostId, remappedRanges } from '../../../../../daemon/host/drivers/container/id-map.ts'
import { writeFiles } from '../../../../support/containers.ts'
import { lacks } from '../../../../support/needs.ts'

const DOCKER: Engine = {
  name: 'docker',
  version: '24.0.0',
  isRootless: false,
  canLimit: { memory: true, cpus: true },
  cores: 2,
}
const RANGES = [{ start: 100_000, count: 65_536 }]
const REMAPPED: Engine = { ...DOCKER, idMap: { uids: RANGES, gids: RANGES } }
const as = (uid: number, engine = DOCKER) => accessFor(engine, { uid, gid: uid })

afterEach(() => vi.restoreAllMocks())

it('maps container uids to host uids when userns-remap has several subordinate id ranges', () => {
  const ranges = remappedRanges('bob:5000:10\nann:1000:1\n# note\nann:100000:65535\n', 1000)
  expect([0, 1, 65_535, 65_536].map(id => hostId(ranges, id))).toEqual([1000, 100_000, 165_534, undefined])
  expect(hostId(remappedRanges('ann:100000:65535\nann:1000:1\n', 1000), 1)).toBe(100_000)
  expect(hostId(remappedRanges('', 200_000), 5)).toBe(200_005)
})

it('rejects a non-root container user under rootless podman older than 4.3', () => {
  vi.spyOn(process, 'geteuid').mockReturnValue(1000)
  const podman = (version: string): Engine => ({ ...DOCKER, name: 'podman', isRootless: true, version })
  expect(() => as(7, podman('3.4.4'))).toThrow(/rootless podman 3.4.4 .* upgrade to podman 4.3/)
  expect(as(7, podman('4.10.0')).flags).toEqual(['--userns=keep-id:uid=7,gid=7'])
})

describe.skipIf(lacks('root'))('app data ownership', () => {
  let dir: string
  let data: AppData
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'fleetd-access-'))
    data = new AppData(join(dir, 'data'), join(dir, 'owner'))
  })
  afterEach(() => rm(dir, { recursive: true }))

  const ownersOf = (...paths: string[]) => Promise.all(paths.map(async path => (await lstat(join(dir, path))).uid))

  it('chowns app data, without following links, when the container user changes from root to non-root', async () => {
    await data.takeOver(as(7))
    await data.takeOver(as(0))
    await writeFiles(dir, { 'data/db/file': '', 'data/setuid': '', 'host/file': '', 'host/linked': '' })
    await chmod(join(dir, 'data/setuid'), 0o4755)
    await symlink(join(dir, 'host'), join(dir, 'data/db/directory'))
    await symlink(join(dir, 'host/file'), join(dir, 'data/db/link'))
    await link(join(dir, 'host/linked'), join(dir, 'data/db/hard'))
    await data.takeOver(as(7))
    expect(await ownersOf('data', 'data/db', 'data/db/file')).toEqual([7, 7, 7])
    expect(await ownersOf('host', 'host/file', 'host/linked')).toEqual([0, 0, 0])
    expect((await lstat(join(dir, 'data/setuid'))).mode & 0o7777).toBe(0o755)
  })

  it('does not chown app data when the container user is unchanged or is root', async () => {
    await data.takeOver(as(7))
    await writeFile(join(dir, 'data/operator'), '')
    await data.share(as(7))
    await data.takeOver(as(7))
    await data.takeOver(as(0))
    expect(await ownersOf('data', 'data/operator')).toEqual([7, 0])
  })

  it('chowns app data when the app starts, but not for a one-off container', async () => {
    await data.takeOver(as(7))
    await data.share(as(8))
    await writeFile(join(dir, 'data/migrated'), '')
    expect(await ownersOf('data')).toEqual([7])
    await data.takeOver(as(7))
    expect(await ownersOf('data/migrated')).toEqual([7])
  })

  it('shifts file owners into the userns-remap range, and does not shift them again on the next start', async () => {
    await writeFiles(dir, { 'data/root': '', 'data/service': '' })
    await chown(join(dir, 'data/service'), 999, 999)
    for (const _ of ['first', 'second']) await data.takeOver(as(0, REMAPPED))
    expect(await ownersOf('data', 'data/root', 'data/service')).toEqual([100_000, 100_000, 100_999])
  })

  it('a non-root daemon makes app data world-writable only inside a private directory', async () => {
    vi.spyOn(process, 'geteuid').mockReturnValue(1000)
    await chmod(dir, 0o755)
    await expect(data.takeOver(as(7, REMAPPED))).rejects.toThrow(`chmod 700 ${dir}`)
    await chmod(dir, 0o700)
    await data.takeOver(as(7, REMAPPED))
    expect((await lstat(data.path)).mode & 0o777).toBe(0o777)
  })
})
