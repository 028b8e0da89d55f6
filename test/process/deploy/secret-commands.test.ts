import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { SecretView } from '../../../protocol/index.ts'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { openPty } from '../../support/pty.ts'
import { untilAlive, webFleet, writeFiles } from './fleet.ts'
import { filesOf, placesWith } from './secret-search.ts'

let box: Sandbox
let founder: Daemon
let unbound: Daemon
beforeAll(async () => {
  box = await sandbox()
  ;[founder, unbound] = (await webFleet(box, 2)) as [Daemon, Daemon]
})
afterAll(() => box.close())

const commandLine = (): string[] => [FLEETCTL, '--api', `unix:${founder.socket}`, '--key', box.operatorKey, 'secret']
const secret = (args: readonly string[], input = '', cwd = box.dir) =>
  spawnSync(process.execPath, [...commandLine(), ...args], { input, cwd, encoding: 'utf8' })
const holds = (daemon: Daemon, value: string): boolean => placesWith([value], filesOf(daemon)).length > 0
const listed = async (): Promise<SecretView[]> =>
  (await unbound.json<{ secrets: SecretView[] }>('secret', 'list')).secrets

test('--allow-host sends a host every new secret version until --drop-host, and rm deletes all versions', async () => {
  expect(secret(['set', 'A', '--allow-host', 'n1'], 'value-number-1\n').stdout).toContain('stored on n0, n1\n')
  expect(secret(['set', 'A'], 'value-number-2\n').stdout).toContain('stored on n0, n1\n')
  expect(secret(['set', 'A', '--drop-host', 'n1'], 'value-number-3\n').stdout).toContain('withheld from n1')
  expect([1, 2, 3].map(n => holds(unbound, `value-number-${n}`))).toEqual([true, true, false])
  expect(await listed()).toMatchObject([{ name: 'A', hosts: [{ name: 'n0' }] }])
  expect(secret(['list']).stdout).toMatch(/^NAME +VERSION .*\nA +[0-9a-f]{12} .* n0\n$/)

  expect(secret(['rm', 'A'])).toMatchObject({ status: 0, stdout: 'removed secret A from group web\n' })
  expect([founder, unbound].map(daemon => holds(daemon, 'value-number-'))).toEqual([false, false])
  expect(await listed()).toEqual([])
  expect(secret(['rm', 'A'])).toMatchObject({ status: 1, stderr: expect.stringContaining('has no secret A') })
})

test("--drop-host withholds later versions of a secret, even from the fleet's first host", () => {
  secret(['set', 'B', '--allow-host', 'n1', '--drop-host', 'n0'], 'first-value\n')
  const { stdout } = secret(['set', 'B'], 'second-value\n')
  expect(secret(['rm', 'B']).status).toBe(0)
  expect(stdout).toContain('stored on n1\n')
  expect(stdout).toContain('withheld from n0')
})

test.each([
  [['A', 'hunter2!']],
  [['A=hunter2!']],
  [['hunter2!']],
  [['A', '--value=hunter2!']],
  [['A', '--from-file', 'hunter2!']],
])('rejects "secret set" with the arguments %j, without printing the secret value', args => {
  const { status, stdout, stderr } = secret(['set', ...args], 'unused')
  expect(status).toBe(2)
  expect(stdout + stderr).not.toContain('hunter2')
})

test('the prompt hides typed input and accepts a multi-line paste', async () => {
  const pty = openPty([process.execPath, ...commandLine(), 'set', 'KEY'].join(' '))
  try {
    await pty.until(/Value of KEY \(hidden\): /)
    pty.type('pasted-line-X\u007f1\rpasted-line-2\r')
    expect(await pty.ended()).toBe(0)
    expect(pty.text()).not.toContain('pasted')
    expect(holds(founder, 'pasted-line-1\npasted-line-2\n')).toBe(true)
  } finally {
    pty.close()
  }
})

test('if the fleet has several groups, secret commands take the group from --group or deploy.yaml', async () => {
  const { token } = await founder.json<{ token: string }>('invite', '--group', 'db')
  await box.start({ name: 'db', join: [token] })
  await untilAlive(founder, 3)
  expect(secret(['list'])).toMatchObject({ status: 2, stderr: expect.stringContaining('groups (db, web)') })
  expect(secret(['list', '--group', 'wbe'])).toMatchObject({ status: 1, stderr: expect.stringContaining('db, web') })
  const file = 'name: shop\ngroup: db\nsource: .\nrun: { command: "true" }\n'
  const directory = writeFiles(join(box.dir, 'shop'), { 'deploy.yaml': file })
  expect(secret(['set', 'B'], 'value-of-db', directory).stdout).toMatch(/in group db, .*\n {2}stored on db\n$/)
})
