import { existsSync, mkdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { describe, expect, test, vi } from 'vitest'
import { fileAccessFor } from '../../../../../daemon/host/drivers/container/access.ts'
import type { Engine } from '../../../../../daemon/host/drivers/container/engine.ts'
import { planMounts } from '../../../../../daemon/host/drivers/container/mounts.ts'
import { updateProjectVolume } from '../../../../../daemon/host/drivers/container/project-volume.ts'
import { SharedVolumes } from '../../../../../daemon/host/drivers/container/shared-volumes.ts'
import { SourceArchive } from '../../../../../daemon/host/drivers/container/source-archive.ts'
import { SourceCopies } from '../../../../../daemon/host/drivers/container/source-copies.ts'
import { createDataOwners } from '../../../../../daemon/host/drivers/data/data-owners.ts'
import { contentsOf } from '../../../../../daemon/host/drivers/data/disk.ts'
import { type NodeId, settings, sha256 } from '../../../../../protocol/index.ts'
import { sh } from '../../../../cli/images/build/support.ts'
import { type Files, tarOf, writeFiles } from '../../../../support/containers.ts'
import { lacks } from '../../../../support/needs.ts'
import { dir, slot, useDirectories } from './runtime-support.ts'

useDirectories()

/** Puts a tar into the slot, and returns the entry of `run.files` that mounts it. */
async function released(entries: Files, uid = 0) {
  const bytes = await tarOf(entries)
  await writeFiles(slot, { [`blobs/sha256/${sha256(bytes)}`]: bytes })
  const file = { source: 'conf', target: '/conf', digest: sha256(bytes) }
  return { file, access: fileAccessFor({ name: 'podman' } as Engine, { uid, gid: 0 }, file) }
}

const inSource = (files: Files): Files => ({
  'source/': '',
  ...Object.fromEntries(Object.entries(files).map(([path, content]) => [`source/${path}`, content])),
})

describe('a writable source', () => {
  const inVolume = (path = ''): string => join(dir, 'conf', path)
  const contents = (): string => sh(inVolume(), 'grep -r . | sort | xargs').trim()
  async function start(files: Files, app = 'web', uid = 0): Promise<string[]> {
    const where = { root: dir, path: 'conf', records: join(dir, 'records'), slot, mountPoints: [] }
    return updateProjectVolume({ ...where, ...(await released(inSource(files), uid)), app, keepsVersion: false })
  }

  test("is not data until the app writes to it, and keeps what the project's changes do not touch", async () => {
    await start({ a: '1', b: '1', c: '1', 'd/': '', 'd/e': '1', 'f/': '', 'f/g': '1' })
    expect(await contentsOf(inVolume())).toBe('none')
    sh(inVolume(), 'echo app >a; echo app >b; rm c; echo app >d/own')
    expect(await contentsOf(inVolume())).toBe('visible')
    await start({ a: '1', b: '2', c: '1', f: '2' })
    expect(contents()).toBe('a:app b:2 d/own:app f:2')
  })

  test('is not set back by the restart of an app that shares it and is behind', async () => {
    for (const app of ['web', 'worker']) await start({ a: '1' }, app)
    await start({ a: '2' }, 'web')
    await start({ a: '1' }, 'worker')
    expect(contents()).toBe('a:2')
  })

  test('is whole after a rollback from an update that was interrupted', async () => {
    await start({ a: '1', b: '1' })
    vi.spyOn(SourceArchive.prototype, 'sync').mockRejectedValueOnce(new Error('killed'))
    await expect(start({ a: '2', c: '2' })).rejects.toThrow('killed')
    await start({ a: '1', b: '1' })
    expect(contents()).toBe('a:1 b:1')
  })

  test('adds only the missing files to a volume that has data already', async () => {
    await writeFiles(inVolume(), { a: 'app' })
    await start({ a: '1', b: '1' })
    expect(contents()).toBe('a:app b:1')
  })

  test.skipIf(lacks('root'))('gets its owner although another app has created a directory in it first', async () => {
    mkdirSync(inVolume('data'), { recursive: true })
    await start({ a: '1' }, 'web', 1000)
    expect([inVolume(), inVolume('a')].map(path => statSync(path).uid)).toEqual([1000, 1000])
  })

  test('follows no link that the app has put in the place of a file or directory', async () => {
    const outside = join(dir, 'outside')
    await writeFiles(outside, { a: 'host', gone: 'host' })
    await start({ a: '1', 'd/': '', 'd/a': '1', 'd/gone': '1' })
    sh(inVolume(), `rm -r a d; ln -s ${outside} d; ln -s ${outside}/a a; ln -s ${outside}/a .fleetd-new-file`)
    expect(await start({ a: '2', 'd/': '', 'd/a': '2' })).toEqual(['d/a'])
    expect([contents(), sh(outside, 'cat a gone')]).toEqual(['a:2', 'hosthost'])
  })
})

describe('a read-only source', () => {
  async function copyOf(entries: Files): Promise<string> {
    const { file, access } = await released(entries)
    return new SourceCopies(join(dir, 'copies'), join(dir, 'slots')).ensure(slot, file, access, true)
  }

  test('is unpacked again only if it was edited', async () => {
    const path = join(await copyOf(inSource({ a: '1' })), 'a')
    const { ctimeMs } = statSync(path)
    await copyOf(inSource({ a: '1' }))
    expect(statSync(path).ctimeMs).toBe(ctimeMs)
    writeFileSync(path, 'edited')
    await copyOf(inSource({ a: '1' }))
    expect(readFileSync(path, 'utf8')).toBe('1')
  })

  test.each<[string, () => Files]>([
    ['is a link', () => ({ source: { link: dir } })],
    ['has an entry behind a link', () => inSource({ link: { link: dir }, 'link/escaped': '' })],
    ['has an entry beside it', () => ({ 'source/': '', escaped: '' })],
    ['is missing', () => ({})],
  ])('is refused if it %s', async (_, entries) => {
    await expect(copyOf(entries())).rejects.toMatchObject({ code: 'refused' })
    expect(existsSync(join(dir, 'escaped'))).toBe(false)
  })
})

describe('a shared volume', () => {
  const SHARED = { volumes: ['db:/db'], sharedVolumes: ['db'], stack: 'shop', network: 'private' }
  const inData = (path: string): string => join(dir, 'data', path)
  const volume = (): string => inData('.stack-shop/volumes/db')
  const volumesOf = (app: string): SharedVolumes => new SharedVolumes(app, inData(app))
  function mountsOf(app: string, written: object = SHARED) {
    const run = settings.runSchema.parse(written)
    return volumesOf(app).assign(planMounts({ run, fromRelease: true }, inData(app), undefined), run)
  }
  async function ownersIn(group: string) {
    const log = pino({ level: 'silent' })
    const owners = createDataOwners({ dataDir: dir, node: 'n1' as NodeId, fleet: () => 'fleet', log })
    await owners.enter(group)
    return owners
  }
  async function start(app: string, files: Record<string, string> = {}, group = 'prod'): Promise<void> {
    const [owners, shared] = [await ownersIn(group), mountsOf(app)[1]!.shared!]
    mkdirSync(inData(app), { recursive: true })
    await owners.claim(app)
    await volumesOf(app).join(shared, owners, true)
    mkdirSync(volume(), { recursive: true })
    mkdirSync(await shared.data.notesOf('db', app), { recursive: true })
    await writeFiles(volume(), files)
  }

  test.each([
    ['blog-db', SHARED],
    ['shop-db', { ...SHARED, stack: undefined }],
  ])('is refused to %s with %j', (app, run) => {
    expect(() => mountsOf(app, run)).toThrow(`${app} is not in a stack`)
  })

  test("takes over an app's own volume, which only that app then finds without listing it", async () => {
    await writeFiles(inData('shop-db/volumes/db'), { rows: 'own' })
    await start('shop-db')
    expect(readFileSync(join(volume(), 'rows'), 'utf8')).toBe('own')
    const isShared = (app: string): boolean => mountsOf(app, { volumes: ['db:/db'] })[1]!.shared !== undefined
    expect([isShared('shop-db'), isShared('shop-other')]).toEqual([true, false])
  })

  test('does not take the place of other data of the app', async () => {
    await start('shop-web', { rows: 'web' })
    await writeFiles(inData('shop-db'), { 'volumes/db/rows': 'own', 'pg/rows': 'own' })
    await expect(volumesOf('shop-db').verify(mountsOf('shop-db'))).rejects.toThrow(
      /has data, and the stack has a volume/,
    )
    const [before, after] = [{ volumes: ['./pg:/pg'] }, { ...SHARED, volumes: ['pg:/pg'], sharedVolumes: ['pg'] }]
    const changed = volumesOf('shop-db').verifyChange(mountsOf('shop-db', before), mountsOf('shop-db', after))
    await expect(changed).rejects.toThrow(/cp -aT \S+shop-db\/pg \S+stack-shop\/volumes\/pg/)
  })

  test.each(['.stack-shop/volumes/db', '.stack-shop'])("is missed as an app's data if %s is gone", async path => {
    await start('shop-db', { rows: '1' })
    const owners = await ownersIn('prod')
    expect(await owners.inspect('shop-db')).toBe('own')
    sh(dir, `cp -a ${inData(path)} backup; rm -r ${inData(path)}`)
    expect(await owners.inspect('shop-db')).toBe('none')
    sh(dir, `mv backup ${inData(path)}`)
    expect(await owners.inspect('shop-db')).toBe('restored')
  })

  test("is set aside while the host is in another group, and outlives that group's purge", async () => {
    await start('shop-db', { rows: 'prod' })
    await start('shop-db', { other: 'staging' }, 'staging')
    expect(existsSync(join(volume(), 'rows'))).toBe(false)
    await (await ownersIn('staging')).purge('shop-db')
    await start('shop-db')
    expect(sh(volume(), 'ls')).toBe('rows\n')
  })

  test('is deleted by the purge of its last user, which follows no link', async () => {
    await writeFiles(dir, { 'outside/kept': '' })
    for (const app of ['shop-web', 'shop-worker']) await start(app, { rows: '1' })
    symlinkSync(join(dir, 'outside'), join(volume(), 'link'))
    rmSync(inData('shop-worker'), { recursive: true })
    const owners = await ownersIn('prod')
    await owners.purge('shop-web')
    expect(existsSync(join(volume(), 'rows'))).toBe(true)
    await owners.purge('shop-worker')
    expect([existsSync(inData('.stack-shop')), existsSync(join(dir, 'outside/kept'))]).toEqual([false, true])
  })
})
