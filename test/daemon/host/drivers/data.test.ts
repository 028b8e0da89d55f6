import { execFileSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createDataOwners } from '../../../../daemon/host/drivers/data/data-owners.ts'
import { contentsOf } from '../../../../daemon/host/drivers/data/disk.ts'
import { ProgramData } from '../../../../daemon/host/drivers/data/program-data.ts'
import { writeFiles } from '../../../process/deploy/fleet.ts'
import { lacks, MOUNTS } from '../../../support/needs.ts'

const log = pino({ level: 'silent' })

function host() {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-data-'))
  const mounted = new Set<string>()
  const unmount = (path: string): void => {
    execFileSync('umount', [path])
    mounted.delete(path)
  }
  onTestFinished(() => {
    for (const path of mounted) unmount(path)
    rmSync(dir, { recursive: true })
  })
  const [data, directory] = [join(dir, 'data/db'), join(dir, 'layers/db')]
  mkdirSync(directory, { recursive: true })
  const identity = { fleet: 'fleet', group: 'staging', node: 'a' }
  async function owners() {
    const opened = createDataOwners({ dataDir: dir, node: identity.node as never, fleet: () => identity.fleet, log })
    await opened.enter(identity.group)
    return opened
  }
  return {
    dir,
    data,
    identity,
    owners,
    unmount,
    rows: () => readFileSync(join(data, 'rows'), 'utf8'),
    /** Mounts a directory that stands for another disk. */
    mount(disk: string, path: string): void {
      for (const each of [join(dir, disk), path]) mkdirSync(each, { recursive: true })
      execFileSync('mount', ['--bind', join(dir, disk), path])
      mounted.add(path)
    },
    /** Starts the app under a new daemon, and has it write `files`. */
    async start(files: Record<string, string> = {}, volumes: string[] = []): Promise<ProgramData> {
      const program = new ProgramData({ layer: 'db', directory, data, owners: await owners(), log, onChange: () => {} })
      await program.load()
      await program.prepare()
      writeFiles(data, files)
      await program.watch(volumes)
      return program
    },
  }
}

test('empty directories do not count as data, and files in a top-level dot directory count as hidden', async () => {
  const { data } = host()
  expect(await contentsOf(data)).toBe('none')
  mkdirSync(join(data, 'volumes/db'), { recursive: true })
  writeFiles(data, { 'lost+found/#12': '' })
  expect(await contentsOf(data)).toBe('none')
  writeFiles(data, { '.npm/_logs/debug.log': '' })
  expect(await contentsOf(data)).toBe('hidden')
  writeFiles(data, { 'volumes/db/.hidden': '' })
  expect(await contentsOf(data)).toBe('visible')
})

test('a directory that cannot be read is not taken for an empty one', async () => {
  const { dir } = host()
  symlinkSync('loop', join(dir, 'loop'))
  expect(await contentsOf(join(dir, 'loop'))).toBe('visible')
})

describe('missing data', () => {
  test('holds a program back until it is restored or given up', async () => {
    const { dir, data, start } = host()
    expect((await start({ rows: '1' })).report()).toEqual({ since: expect.any(Number) })
    renameSync(data, join(dir, 'backup'))
    await expect(start()).rejects.toThrow(`${data} had data, and is now empty or missing`)
    cpSync(join(dir, 'backup'), data, { recursive: true })
    const restored = await start()
    renameSync(data, join(dir, 'second backup'))
    await restored.forget()
    expect((await start()).report()).toBeUndefined()
  })

  test('does not hold back a program that has deleted its own files', async () => {
    const { data, start } = host()
    await start({ 'server.pid': '1' })
    rmSync(join(data, 'server.pid'))
    expect((await start()).report()).toBeUndefined()
  })

  test('is noticed behind a link to another disk', async () => {
    const { dir, data, start } = host()
    mkdirSync(join(dir, 'data'))
    symlinkSync(writeFiles(join(dir, 'mnt/db'), {}), data)
    await start({ rows: '1' })
    renameSync(join(dir, 'mnt'), join(dir, 'unmounted'))
    await expect(start()).rejects.toThrow('is now empty or missing')
  })

  test.skipIf(lacks(...MOUNTS)).each(['data', 'data/db', 'data/db/volumes/pg', 'srv'])(
    'is noticed if the disk at %s is not mounted, even above an older copy',
    async point => {
      const { dir, mount, unmount, start } = host()
      const files = { 'data/db/volumes/pg/rows': 'older', 'srv/pg/rows': 'older' }
      writeFiles(dir, files)
      mount('disk', join(dir, point))
      writeFiles(dir, files)
      await start({}, [join(dir, 'srv/pg')])
      unmount(join(dir, point))
      await expect(start()).rejects.toThrow(`its data is on a disk that is not mounted at ${join(dir, point)};`)
      mount('disk', join(dir, point))
      await start()
    },
  )
})

test.skipIf(lacks(...MOUNTS)).each(['data/db', 'data/db/volumes/pg'])('a purge empties the disk at %s', async point => {
  const { dir, data, mount, start } = host()
  mount('disk', join(dir, point))
  await (await start({ rows: '1', 'volumes/pg/rows': '1' })).purge()
  expect(await contentsOf(data)).toBe('none')
})

describe("another group's data", () => {
  test('is set aside, survives a purge, and comes back with its group', async () => {
    const { data, identity, owners, start, rows } = host()
    await (await start({ rows: 'staging' })).forget()
    identity.group = 'prod'
    expect(await (await owners()).inspect('db')).toBe('none')
    await (await owners()).purge('db')
    await start()
    expect(existsSync(join(data, 'rows'))).toBe(false)
    await (await start({ rows: 'prod' })).forget()

    for (const group of ['staging', 'prod']) {
      identity.group = group
      expect(await (await owners()).inspect('db')).toBe('own')
      await (await start()).forget()
      expect(rows()).toBe(group)
    }
  })

  test('is recognized if an older fleetd left it, or the host has a new identity', async () => {
    const { data, identity, owners, start } = host()
    writeFiles(data, { rows: 'staging' })
    await owners()
    identity.node = 'b'
    expect(await (await owners()).inspect('db')).toBe('restored')
    identity.group = 'prod'
    await start()
    expect(existsSync(join(data, 'rows'))).toBe(false)
  })

  test("is not what a damaged record makes of the group's own data", async () => {
    const { dir, start, rows } = host()
    await start({ rows: 'staging' })
    const marker = join(dir, 'data/.owners/db')
    writeFileSync(marker, readFileSync(marker, 'utf8').replace('staging', 'stagine'))
    await start()
    expect(rows()).toBe('staging')
  })

  test.each(['of another fleet', 'replaced by the operator'])('is left to the operator if it is %s', async kind => {
    const { dir, data, identity, start, rows } = host()
    await (await start({ rows: 'old' })).forget()
    if (kind === 'of another fleet') identity.fleet = 'other'
    else {
      identity.group = 'prod'
      renameSync(data, join(dir, 'old'))
      cpSync(join(dir, 'old'), data, { recursive: true })
    }
    const marker = join(dir, 'data/.owners/db')
    await expect(start()).rejects.toThrow(`move its files away, or to use them in this group, delete ${marker}`)
    rmSync(marker)
    await start()
    expect(rows()).toBe('old')
  })

  test.skipIf(lacks(...MOUNTS))('holds the app back if it is a mount point', async () => {
    const { data, identity, mount, start } = host()
    mount('disk', data)
    await (await start({ rows: 'staging' })).forget()
    identity.group = 'prod'
    await expect(start()).rejects.toThrow(`${data} has data of group staging`)
  })
})
