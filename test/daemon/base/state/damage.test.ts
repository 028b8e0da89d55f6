import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { type DataDir, openDataDir } from '../../../../daemon/base/state/index.ts'
import { DAMAGES } from '../../../support/damage.ts'

let path: string
const bytes = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text))
const at = (file: string): string => join(path, file)
const found = async (dir: DataDir) =>
  Object.fromEntries((await dir.damage.list()).map(each => [each.file, each.restored]))

async function visit<T>(work: (dir: DataDir) => Promise<T> | T): Promise<T> {
  const dir = await openDataDir(path)
  try {
    return await work(dir)
  } finally {
    await dir.close()
  }
}

beforeEach(async () => {
  path = mkdtempSync(join(tmpdir(), 'fleetd-damage-'))
  await visit(async dir => {
    for (const name of ['pins', 'time', 'intent/app', 'local/web']) await dir.writeDurably(name, bytes(name))
    await dir.fleet.save({ chain: [bytes('policy')], certificate: bytes('certificate') })
    await dir.ledger.save('web', bytes('promise'))
    await dir.db.put('key', bytes('value'))
    mkdirSync(at('layers/app'), { recursive: true })
    await dir.spared.write(at('layers/app/slots.json'), '{"current":"a"}')
  })
})
afterEach(() => {
  vi.restoreAllMocks()
  rmSync(path, { recursive: true, force: true })
})

describe.each(Object.entries(DAMAGES))('a file that was %s', (way, damage) => {
  it('restores the file from its spare copy and reports the damage', async () => {
    const files = ['state/pins', 'state/fleet', 'state/intent/app', 'state/local/web', 'layers/app/slots.json']
    const before = files.map(file => readFileSync(at(file)))
    for (const file of [...files, 'state/epoch']) damage(at(file))
    await visit(async dir => {
      expect(files.map(file => readFileSync(at(file)))).toEqual(before)
      expect(dir.epoch).toBe(2)
      expect(await found(dir)).toEqual(Object.fromEntries([...files, 'state/epoch'].map(file => [file, true])))
    })
  })

  it('treats an unrecoverable file as absent and reports the damage', async () => {
    for (const file of ['state/time', 'state/pins', 'spare/state+pins']) damage(at(file))
    await visit(async dir => {
      for (const name of ['time', 'pins']) expect(await dir.readFile(name)).toBeUndefined()
    })
    expect(await visit(found)).toMatchObject({ 'state/time': false, 'state/pins': false })
  })

  it("the node's start counter (epoch) still increases if its file and the backup are both damaged", async () => {
    vi.spyOn(Date, 'now').mockReturnValue(0)
    let last = 1
    for (let round = 0; round < 2; round++) {
      for (const file of ['state/epoch', 'spare/state+epoch']) damage(at(file))
      const epoch = await visit(dir => dir.epoch)
      expect(epoch).toBeGreaterThan(last)
      last = epoch
    }
  })

  it('recovers when the files "format" and "accepts-releases" are damaged', async () => {
    const key = readFileSync(at('node.key'))
    for (const file of ['format', 'accepts-releases']) damage(at(file))
    expect(await visit(dir => dir.acceptsReleases)).toBe(true)
    expect(readFileSync(at('node.key'))).toEqual(key)
    expect(Number(readFileSync(at('format'), 'utf8'))).toBe(1)
  })

  it("reports a voter's damaged ledger file instead of restoring it from a backup", async () => {
    damage(at('state/ledger/web'))
    await visit(async dir => {
      expect(await dir.ledger.load('web').catch(error => error.code)).toBe(way === 'deleted' ? undefined : 'corrupt')
      expect(await found(dir)).toEqual({ 'state/ledger/web': false })
    })
  })

  it.each(['CURRENT', 'MANIFEST', '.ldb', '.log'])(
    'recovers a usable database after damage to its %s file',
    async kind => {
      await visit(dir => dir.db.put('other', bytes('value')))
      damage(at(`db/${readdirSync(at('db')).find(name => name.includes(kind))}`))
      await visit(async dir => {
        await dir.db.put('new', bytes('value'))
        const names = (await dir.db.list('')).map(([name]) => name)
        expect(names).toContain('new')
        if (names.length < 3) expect(Object.keys(await found(dir)).join()).toContain('db')
      })
    },
  )
})

it.each(['state/intent/app', 'state/local/web'])('reports %s as lost if it and its backup are deleted', async file => {
  for (const each of [file, `spare/${file.replaceAll('/', '+')}`]) rmSync(at(each))
  expect(await visit(dir => dir.damage.hasLost(file))).toBe(true)
})

it('does not restore a file that was deleted deliberately', async () => {
  await visit(dir => dir.intent.save('app', null))
  expect(await visit(dir => dir.intent.load('app'))).toBeUndefined()
  expect(await visit(found)).toEqual({})
})

it('does not restore a deleted state file from a stale backup left by an older fleetd', async () => {
  cpSync(at('spare'), at('stale'), { recursive: true })
  await visit(dir => dir.intent.save('app', null))
  cpSync(at('stale'), at('spare'), { recursive: true })
  expect(await visit(dir => dir.intent.load('app'))).toBeUndefined()
})

it('restores a file that is damaged while the daemon runs', () =>
  visit(async dir => {
    DAMAGES.emptied(at('state/pins'))
    expect(await dir.readFile('pins')).toEqual(bytes('pins'))
  }))

it('keeps at most 128 damaged files in quarantine', () =>
  visit(async dir => {
    for (let count = 0; count < 135; count++) {
      writeFileSync(at(`bad${count}`), 'bad')
      await dir.damage.setAside(at(`bad${count}`))
    }
    expect(readdirSync(at('damaged'))).toHaveLength(128)
    expect(existsSync(at('bad134'))).toBe(false)
  }))

it("reports a corrupt ledger, not an empty one, when all of a voter's files are deleted", async () => {
  await visit(dir => dir.writeDurably('voted', bytes('web')))
  for (const file of ['state/voted', 'spare/state+voted', 'state/ledger/web']) rmSync(at(file))
  await visit(() => undefined)
  await visit(dir => expect(dir.ledger.load('web')).rejects.toMatchObject({ code: 'corrupt' }))
})
