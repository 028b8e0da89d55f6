import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  chownSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { type DataDir, openDataDir } from '../../../../daemon/base/state/index.ts'
import { type Address, type Digest, generateKeyPair, nodeIdOf, sha256 } from '../../../../protocol/index.ts'
import { lacks, MOUNTS } from '../../../support/needs.ts'
import { bundleScript } from '../../../support/script.ts'
import { contentOf } from './content.ts'

let base: string
let path: string
const children: ChildProcess[] = []
const opened: DataDir[] = []

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'fleetd-state-'))
  path = join(base, 'data')
})
afterEach(async () => {
  vi.restoreAllMocks()
  for (const child of children.splice(0)) {
    if (child.exitCode !== null || child.signalCode !== null) continue
    child.kill('SIGKILL')
    await once(child, 'exit')
  }
  for (const dir of opened.splice(0)) await dir.close()
  rmSync(base, { recursive: true, force: true })
})

const open = async (at = path): Promise<DataDir> => {
  const dir = await openDataDir(at)
  opened.push(dir)
  return dir
}
/** Opens the data directory, runs the callback, and then closes the directory. */
const visit = async (work: (dir: DataDir) => Promise<void> = async () => undefined): Promise<void> => {
  const dir = await openDataDir(path)
  try {
    await work(dir)
  } finally {
    await dir.close()
  }
}
const run = async (script: string, ...args: string[]): Promise<ChildProcess> => {
  const child = spawn(process.execPath, [await bundleScript(join(import.meta.dirname, script)), ...args], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  children.push(child)
  return child
}
const firstLine = async (child: ChildProcess): Promise<Record<string, unknown>> => {
  for await (const line of createInterface({ input: child.stdout! })) return JSON.parse(line)
  throw new Error('the child said nothing')
}
const bytes = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text))
const everyFile = (): Record<string, string> =>
  Object.fromEntries(
    readdirSync(path, { recursive: true, withFileTypes: true })
      .filter(entry => entry.isFile())
      .map(entry => join(entry.parentPath, entry.name))
      .map(file => [file, `${statSync(file).mtimeMs} ${sha256(readFileSync(file))}`]),
  )

describe('a data directory', () => {
  it('creates the directory with owner-only permissions and a persistent node key', async () => {
    await visit()
    expect(statSync(path).mode & 0o777).toBe(0o700)
    expect(statSync(join(path, 'node.key')).mode & 0o777).toBe(0o600)
    expect(statSync(join(path, 'node.key')).size).toBe(32)
    expect(readFileSync(join(path, 'format'), 'utf8')).toBe('1\n')
    const keys = new Set<string>()
    for (let i = 0; i < 3; i++) await visit(async dir => void keys.add(dir.key.publicKey))
    expect(keys.size).toBe(1)
  })

  it("refuses to open another user's directory as root", async () => {
    await visit()
    // Unset INVOCATION_ID, which would make this process look like a systemd service. The test can inherit the variable
    // from a terminal that systemd started.
    vi.stubEnv('INVOCATION_ID', undefined)
    const isRoot = process.geteuid!() === 0
    if (isRoot) chownSync(join(path, 'node.key'), 1234, 1234)
    // A non-root test run cannot chown, so keep the current owner and mock the effective uid as root instead.
    else vi.spyOn(process, 'geteuid').mockReturnValue(0)
    const before = everyFile()
    await expect(openDataDir(path)).rejects.toMatchObject({
      code: 'refused',
      message: expect.stringContaining(`uid ${isRoot ? 1234 : process.getuid!()}`),
    })
    expect(everyFile()).toEqual(before)
  })

  it('increments the epoch on every start, including a start that is killed', async () => {
    await visit(async dir => expect(dir.epoch).toBe(1))
    const child = await run('open-child.ts', path)
    expect(await firstLine(child)).toMatchObject({ epoch: 2 })
    child.kill('SIGKILL')
    await once(child, 'exit')
    await visit(async dir => expect(dir.epoch).toBe(3))
  })

  it('persists every store across a restart', async () => {
    const node = nodeIdOf(generateKeyPair().publicKey)
    const fleet = { chain: [bytes('policy 1'), bytes('policy 2')], certificate: bytes('certificate') }
    const peers = [[node, ['/ip4/192.0.2.1/tcp/7946' as Address]]] as const
    const plan = bytes('plan')
    await visit(async dir => {
      expect(await dir.fleet.load()).toBeUndefined()
      expect(await dir.revocations.load()).toEqual([])
      expect(await dir.peers.load()).toEqual([])
      expect(await dir.documents.load()).toEqual([])
      expect(await dir.ledger.load('web')).toBeUndefined()
      expect(await dir.intent.load('app')).toBeUndefined()
      await dir.fleet.save(fleet)
      await dir.revocations.add([bytes('a')])
      await Promise.all([dir.revocations.add([bytes('a'), bytes('b')]), dir.revocations.add([bytes('c')])])
      await dir.peers.save(peers)
      await dir.documents.add(sha256(plan), plan)
      await dir.documents.add(sha256(plan), plan)
      await dir.ledger.save('web', bytes('ledger of web'))
      await dir.ledger.save('Web.2', bytes('another'))
      await dir.intent.save('app', bytes('intent'))
      await dir.intent.save('base', bytes('gone soon'))
      await dir.intent.save('base', null)
      await dir.db.put('manifest/1', bytes('m'))
    })
    await visit(async dir => {
      expect(await dir.fleet.load()).toEqual(fleet)
      expect(await dir.revocations.load()).toEqual([bytes('a'), bytes('b'), bytes('c')])
      expect(await dir.peers.load()).toEqual(peers)
      expect(await dir.documents.load()).toEqual([plan])
      expect(await dir.ledger.load('web')).toEqual(bytes('ledger of web'))
      expect(await dir.ledger.load('Web.2')).toEqual(bytes('another'))
      expect(await dir.intent.load('app')).toEqual(bytes('intent'))
      expect(await dir.intent.load('base')).toBeUndefined()
      expect(await dir.db.list('manifest/')).toEqual([['1', Buffer.from('m')]])
    })
  })

  it('applies concurrent writes to one file in call order', async () => {
    const dir = await open()
    const writes = Array.from({ length: 50 }, (_, n) => dir.ledger.save('web', contentOf(n)))
    await dir.ledger.save('other', bytes('meanwhile'))
    await Promise.all(writes)
    expect(await dir.ledger.load('web')).toEqual(Uint8Array.from(contentOf(49)))
  })

  it('finishes pending writes on close and rejects later ones', async () => {
    const dir = await openDataDir(path)
    const writes = Array.from({ length: 10 }, (_, n) => dir.ledger.save('web', contentOf(n)))
    await dir.close()
    await Promise.all(writes)
    await expect(dir.ledger.save('web', bytes('late'))).rejects.toMatchObject({ code: 'unavailable' })
    await visit(async again => expect(await again.ledger.load('web')).toEqual(Uint8Array.from(contentOf(9))))
  })

  it('does not mistake the ledger of a group named web.new for a temporary file', async () => {
    const dir = await open()
    await dir.ledger.save('web.new', bytes('x'))
    expect(await dir.ledger.groups()).toEqual(['web.new'])
  })

  it('rejects path traversal and other invalid state file names', async () => {
    const dir = await open()
    for (const name of ['../node.key', '/etc/passwd', 'a/b/c', '.hidden', '', 'a/', 'ledger/..', 'x~new'])
      expect(() => dir.writeDurably(name, bytes('x'))).toThrow(/invalid state file name/)
  })
})

describe('directory lock', () => {
  it("rejects a second open from any process, and reports the directory and the holder's pid", async () => {
    const dir = await open()
    const message = `${path} is in use by another fleetd (pid ${process.pid}); stop it, or use another --data-dir`
    await expect(openDataDir(path)).rejects.toMatchObject({ code: 'conflict', message })
    expect(await firstLine(await run('open-child.ts', path))).toEqual({ error: message })
    symlinkSync(path, join(base, 'link'))
    await expect(openDataDir(join(base, 'link'))).rejects.toMatchObject({ code: 'conflict' })
    expect(await firstLine(await run('open-child.ts', path))).toEqual({ error: message })
    await expect(dir.ledger.save('web', bytes('still mine'))).resolves.toBeUndefined()
  })

  it('acquires the lock immediately after its holder is killed with SIGKILL', async () => {
    const child = await run('open-child.ts', path)
    const { pid } = await firstLine(child)
    await expect(openDataDir(path)).rejects.toThrow(`(pid ${pid})`)
    child.kill('SIGKILL')
    await once(child, 'exit')
    await visit(async dir => expect(dir.epoch).toBe(2))
  })

  it('omits a stale pid from the lock error', async () => {
    const dir = await open()
    writeFileSync(join(path, 'fleetd.pid'), `${process.ppid} 1\n`)
    expect(await firstLine(await run('open-child.ts', path))).toEqual({
      error: `${path} is in use by another fleetd; stop it, or use another --data-dir`,
    })
    await dir.close()
  })
})

describe('crash safety', () => {
  it('a SIGKILL never leaves a partly written value or loses an acknowledged write', async () => {
    let last = 0
    for (let round = 0; round < 4; round++) {
      const child = await run('write-child.ts', path, String(last + 1))
      let acknowledged = last
      const lines = createInterface({ input: child.stdout! })
      lines.on('line', line => {
        acknowledged = Number(line)
        // Kill the child at a different write in each round.
        if (acknowledged >= last + 5 + round * 7) child.kill('SIGKILL')
      })
      await once(lines, 'close')
      await visit(async dir => {
        const found = await dir.ledger.load('web')
        const n = Buffer.from(found!).readUInt32BE()
        expect(found).toEqual(Uint8Array.from(contentOf(n)))
        expect(n).toBeGreaterThanOrEqual(acknowledged)
        expect(n).toBeLessThanOrEqual(acknowledged + 1)
        last = n
      })
      expect(
        readdirSync(join(path, 'state'), { recursive: true }).filter(name => String(name).endsWith('~new')),
      ).toEqual([])
    }
  })

  it('detects a torn in-place write as corruption', async () => {
    await visit(dir => dir.ledger.save('web', contentOf(1)))
    const file = join(path, 'state/ledger/web')
    const torn = Buffer.concat([readFileSync(file).subarray(0, 30_000), Buffer.from(contentOf(2)).subarray(0, 20_000)])
    writeFileSync(file, torn)
    await visit(async dir => {
      await expect(dir.ledger.load('web')).rejects.toMatchObject({ code: 'corrupt' })
    })
  })

  it('reinitializes a directory after an interrupted first start', async () => {
    await visit()
    // Simulate a crash just before `format` was written.
    rmSync(path, { recursive: true })
    mkdirSync(join(path, 'state'), { recursive: true, mode: 0o700 })
    writeFileSync(join(path, 'node.key'), Buffer.alloc(32, 7))
    writeFileSync(join(path, 'state', 'epoch~new'), 'half')
    await visit(async dir => expect(dir.epoch).toBe(1))
    expect(existsSync(join(path, 'state', 'epoch~new'))).toBe(false)
  })
})

describe('format version', () => {
  it('rejects a directory in a newer format without modifying it, and reports both versions', async () => {
    await visit(dir => dir.ledger.save('web', bytes('x')))
    writeFileSync(join(path, 'format'), '4\n')
    const before = everyFile()
    await expect(openDataDir(path)).rejects.toMatchObject({
      code: 'refused',
      message: `${path} was written by a newer fleetd (format 4; this build understands up to 3); run the newer fleetd, or use another --data-dir; if no newer fleetd has ever run here, delete ${path}/format`,
    })
    expect(everyFile()).toEqual(before)
  })

  it('keeps the highest format when several parts of the daemon raise it at once', async () => {
    await visit(async dir => {
      await Promise.all(['0.3', ...Array(10).fill('0.2')].map(release => dir.forbidDowngrade(release)))
    })
    expect(readFileSync(join(path, 'format'), 'utf8')).toBe('3\n')
  })
})

describe('damaged or missing files', () => {
  const flip = (name: string, at: number): void => {
    const file = join(path, name)
    const content = readFileSync(file)
    content[at < 0 ? content.length + at : at]! ^= 1
    writeFileSync(file, content)
  }
  const fill = (): Promise<void> =>
    visit(async dir => {
      await dir.fleet.save({ chain: [bytes('policy')], certificate: bytes('certificate') })
      await dir.revocations.add([bytes('revocation')])
      await dir.peers.save([])
      await dir.documents.add('d'.repeat(64) as Digest, bytes('document'))
      await dir.ledger.save('web', bytes('promise'))
      await dir.intent.save('app', bytes('intent'))
    })
  const stores: [string, (dir: DataDir) => Promise<unknown>, RegExp][] = [
    ['state/fleet', dir => dir.fleet.load(), /delete it, start fleetd and join again with a new invite/],
    ['state/ledger/web', dir => dir.ledger.load('web'), /is damaged/],
  ]

  it.each(stores)('reports a flipped bit or truncation in %s as corruption', async (name, load, way) => {
    await fill()
    const loseSpares = (): void => rmSync(join(path, 'spare'), { recursive: true })
    const good = readFileSync(join(path, name))
    for (let at = 0; at < good.length; at++) {
      flip(name, at)
      loseSpares()
      await visit(async dir => {
        await expect(load(dir)).rejects.toMatchObject({ code: 'corrupt', detail: { file: join(path, name) } })
        await expect(load(dir)).rejects.toThrow(way)
      })
      writeFileSync(join(path, name), good)
      at += 9 // every tenth byte, which covers the marker, the checksum and the content
    }
    for (const length of [0, 10, 72, good.length - 1]) {
      writeFileSync(join(path, name), good.subarray(0, length))
      loseSpares()
      await visit(async dir => void (await expect(load(dir)).rejects.toMatchObject({ code: 'corrupt' })))
    }
    writeFileSync(join(path, name), good)
    await visit(async dir => void (await expect(load(dir)).resolves.toBeDefined()))
  })

  it('rejects a ledger file that was copied from another group', async () => {
    await fill()
    copyFileSync(join(path, 'state/ledger/web'), join(path, 'state/ledger/db'))
    await visit(async dir => {
      await expect(dir.ledger.load('db')).rejects.toMatchObject({ code: 'corrupt' })
      await expect(dir.ledger.load('web')).resolves.toEqual(bytes('promise'))
    })
  })

  it('refuses to open without node.key instead of generating a new key', async () => {
    await fill()
    renameSync(join(path, 'node.key'), join(base, 'aside'))
    await expect(openDataDir(path)).rejects.toMatchObject({ code: 'corrupt' })
    await expect(openDataDir(path)).rejects.toThrow(`${join(path, 'node.key')} is missing`)
    renameSync(join(base, 'aside'), join(path, 'node.key'))
    await visit(async dir => expect(dir.epoch).toBe(2))
  })

  it('keeps the node key and epoch when the format and epoch files are missing', async () => {
    await fill()
    const key = readFileSync(join(path, 'node.key'))
    rmSync(join(path, 'format'))
    rmSync(join(path, 'state/epoch'))
    await visit(async dir => expect(dir.epoch).toBe(2))
    expect(readFileSync(join(path, 'node.key'))).toEqual(key)
  })

  it('rejects a node key that has a flipped bit or is truncated', async () => {
    await fill()
    flip('node.key', 5)
    await expect(openDataDir(path)).rejects.toThrow(/node\.key does not match the rest of this data directory/)
    truncateSync(join(path, 'node.key'), 31)
    await expect(openDataDir(path)).rejects.toThrow(/node\.key is damaged \(31 bytes instead of 32\)/)
  })

  it.each(['', 'x', '0\n', '1.5', '-1\n', '1 2', '99999999999'])(
    'repairs a format file that contains %j',
    async format => {
      await fill()
      writeFileSync(join(path, 'format'), format)
      await visit(async dir => expect(await dir.damage.list()).toMatchObject([{ file: 'format', problem: 'damaged' }]))
      expect(readFileSync(join(path, 'format'), 'utf8')).toBe('1\n')
    },
  )

  it('releases the lock after a failed open', async () => {
    await fill()
    flip('node.key', -1)
    await expect(openDataDir(path)).rejects.toThrow(/node\.key does not match/)
    flip('node.key', -1)
    await visit()
  })

  it('reports an error when the data directory path is a file', async () => {
    writeFileSync(path, 'a file')
    await expect(openDataDir(path)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/^cannot use .*data as data directory: .*; choose another with --data-dir$/),
    })
  })

  it('warns when other users can read the directory, and advises a mode that lets apps reach their data', async () => {
    const warnings: unknown[] = []
    const log = { warn: (...args: unknown[]) => warnings.push(args[1]) } as never
    await (await openDataDir(path, log)).close()
    expect(warnings).toEqual([])
    chmodSync(path, 0o755)
    await (await openDataDir(path, log)).close()
    const mode = process.geteuid!() === 0 ? 711 : 700
    expect(warnings).toEqual([`other users have access to ${path}; run: chmod ${mode} ${path}`])
  })
})

describe.skipIf(lacks(...MOUNTS))('a full disk', () => {
  it('writing to a full disk returns no-space and keeps the old data, but works once space is freed', async () => {
    const small = join(base, 'small')
    mkdirSync(small)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=512k', 'tmpfs', small])
    try {
      const dir = await openDataDir(join(small, 'data'))
      await dir.ledger.save('web', bytes('old'))
      await dir.db.put('manifest/old', bytes('old'))
      const filler = join(small, 'filler')
      writeFileSync(filler, Buffer.alloc(512 * 1024).subarray(0, freeBytes(small)))
      await expect(dir.ledger.save('web', contentOf(1))).rejects.toMatchObject({
        code: 'no-space',
        message: expect.stringContaining(join(small, 'data/state/ledger/web')),
      })
      expect(await dir.ledger.load('web')).toEqual(bytes('old'))
      expect(readdirSync(join(small, 'data/state/ledger'))).toEqual(['web'])
      await expect(dir.db.put('manifest/new', contentOf(2))).rejects.toMatchObject({ code: 'no-space' })
      await expect(dir.db.put('manifest/new', bytes('x'))).rejects.toMatchObject({ code: 'no-space' })
      expect(await dir.db.get('manifest/old')).toEqual(Buffer.from('old'))
      rmSync(filler)
      await dir.ledger.save('web', contentOf(3))
      expect(await dir.ledger.load('web')).toEqual(Uint8Array.from(contentOf(3)))
      // LevelDB would acknowledge this write and then lose it, unless it is reopened first.
      await dir.db.put('manifest/new', bytes('x'))
      await dir.close()
      const again = await openDataDir(join(small, 'data'))
      expect(await again.db.list('manifest/')).toEqual([
        ['new', Buffer.from('x')],
        ['old', Buffer.from('old')],
      ])
      expect(await again.damage.list()).toEqual([])
      await again.close()
    } finally {
      // Unmount lazily, because the directory may still be open after a failed assertion.
      execFileSync('umount', ['--lazy', small])
    }
  })
})

describe.skipIf(lacks(...MOUNTS))('a disk that was nearly full', () => {
  it('keeps the directory locked and readable while there is too little room to reopen the database', async () => {
    mkdirSync(path)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m,mode=700', 'tmpfs', path])
    try {
      const dir = await openDataDir(path)
      const large = new Uint8Array(randomBytes(512 * 1024))
      await dir.db.put('large', large)
      writeFileSync(join(path, 'filler'), Buffer.alloc(freeBytes(path) - 256 * 1024))
      writeFileSync(join(path, 'rest'), Buffer.alloc(freeBytes(path)))
      await expect(dir.db.put('new', large)).rejects.toMatchObject({ code: 'no-space' })
      rmSync(join(path, 'rest'))
      await expect(dir.db.put('new', bytes('x'))).rejects.toMatchObject({ code: 'no-space' })
      expect(await dir.db.get('large')).toEqual(Buffer.from(large))
      expect(readFileSync('/proc/locks', 'utf8')).toContain(`:${statSync(join(path, 'db/LOCK')).ino} `)
      rmSync(join(path, 'filler'))
      await dir.db.put('new', bytes('x'))
      await dir.close()
    } finally {
      execFileSync('umount', ['--lazy', path])
    }
  })
})

function freeBytes(at: string): number {
  const output = execFileSync('df', ['--output=avail', '-B1', at], { encoding: 'utf8' })
  return Number(output.trim().split('\n')[1])
}

it('creates missing parent directories with mode 0711, so that app users can traverse them', async () => {
  await open(join(base, 'srv/fleet/data'))
  const modes = ['srv', 'srv/fleet', 'srv/fleet/data'].map(each => statSync(join(base, each)).mode & 0o777)
  expect(modes).toEqual([0o711, 0o711, 0o700])
})
