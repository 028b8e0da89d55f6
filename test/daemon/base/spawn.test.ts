import { chmodSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Level } from 'level'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Launch, prepareSpawn, spawnDirectly } from '../../../daemon/base/spawn.ts'
import { lacks } from '../../support/needs.ts'

const NOBODY = { uid: 65534, gid: 65534 }
const STDIO = ['ignore', 'pipe', 'pipe'] as const
const directory = mkdtempSync(join(tmpdir(), 'fleetd-spawn-'))
const database = new Level(join(directory, 'db'))

beforeAll(async () => {
  chmodSync(directory, 0o755)
  await database.open()
})
afterAll(async () => {
  await database.close()
  rmSync(directory, { recursive: true })
})

const launchOf = (command: string[], more: Partial<Launch> = {}): Launch => ({ command, env: {}, cwd: '/', ...more })
const start = async (command: string[], more?: Partial<Launch>) => (await prepareSpawn(launchOf(command, more)))(STDIO)
const outputOf = async (command: string[], more?: Partial<Launch>) => text((await start(command, more)).stdout!)

test("a child does not inherit the database's file descriptors", async () => {
  expect(await outputOf(['ls', '/proc/self/fd'])).toBe('0\n1\n2\n3\n')
})

test("a child spawned without bash inherits /dev/null in place of the database's file descriptors", async () => {
  const listing = await text(spawnDirectly(launchOf(['/bin/ls', '-l', '/proc/self/fd']), STDIO).stdout!)
  expect(listing).toMatch(/ \d\d+ -> \/dev\/null/)
  expect(listing).not.toContain(directory)
})

test('passes exactly the given environment, without exposing values in argv', async () => {
  const env = {
    '-u': 'x',
    'a.b': '',
    FLEET_ENV_1: 'own',
    IFS: ':',
    UID: '7',
    BASH_ENV: '/missing',
    KEY: 'hunter2',
    TEXT: `two  words\n"quoted" \\c # \${FLEET_ENV_0} $HOME é`,
  }
  const child = await start(['/usr/bin/env', '-0'], { env })
  expect(child.spawnargs.join(' ')).not.toContain('hunter2')
  const expected = Object.entries(env).map(([name, value]) => `${name}=${value}\0`)
  expect(await text(child.stdout!)).toBe(expected.join(''))
})

test('the name of a program may contain "="', async () => {
  symlinkSync('/bin/echo', join(directory, 'a=b'))
  expect(await outputOf(['./a=b', 'hello'], { cwd: directory })).toBe('hello\n')
})

test('reports the name of a missing program', async () => {
  await expect(start(['no-such-program'])).rejects.toThrow('cannot find no-such-program in PATH')
  await expect(start(['./server'])).rejects.toThrow('cannot find ./server (ENOENT)')
})

describe.skipIf(lacks('root', 'setpriv'))('a program that runs as another user', () => {
  const status = (more: Partial<Launch>) => outputOf(['/bin/cat', '/proc/self/status'], { account: NOBODY, ...more })

  test("drops root's groups and capabilities", async () => {
    const stdout = await status({})
    for (const ids of ['Uid', 'Gid']) expect(stdout).toContain(`${ids}:\t65534\t65534\t65534\t65534\n`)
    for (const set of ['Prm', 'Eff', 'Amb']) expect(stdout).toContain(`Cap${set}:\t0000000000000000\n`)
    expect(stdout).toMatch(/^Groups:\s*$/m)
  })

  test('can be given CAP_NET_BIND_SERVICE as its only capability, with no_new_privs set', async () => {
    const stdout = await status({ lowPorts: true, noNewPrivileges: true })
    for (const set of ['Prm', 'Eff', 'Amb']) expect(stdout).toContain(`Cap${set}:\t0000000000000400\n`)
    expect(stdout).toContain('NoNewPrivs:\t1\n')
  })

  test('applies the environment only after dropping privileges', async () => {
    const child = await start(['/bin/true'], { account: NOBODY, env: { LD_PRELOAD: '/missing.so' } })
    // The dynamic loader prints one warning for each program started with this LD_PRELOAD. A single warning therefore
    // proves that the wrapper programs, which run as root, did not get the variable.
    expect((await text(child.stderr!)).match(/missing\.so/g)).toHaveLength(1)
  })
})
