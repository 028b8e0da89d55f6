import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

/** A backtracking engine needs about 2^60 steps to find that `NESTED` does not match this role. */
const LONG_ROLE = 'a'.repeat(60)
const NESTED = '([a-z]+-?)+green'
const ROLES = ['web-green', LONG_ROLE]

let box: Sandbox
let daemon: Daemon

beforeAll(async () => {
  box = await sandbox()
  ;[daemon] = await webFleet(box, ROLES.length, index => ({
    flags: ['--tag', `role=${ROLES[index]}`],
    layers: { app: { driver: 'process', command: ['sleep', '600'] } },
  }))
  await daemon.json('image', 'build', writeFiles(join(box.dir, 'app'), { a: '1' }), '--name', 'app', '--version', '1')
})
afterAll(() => box.close())

const start = (...flags: string[]) =>
  daemon.ctl('--format', 'json', 'rollout', 'start', '--layer', 'app', '--image', 'app:1', ...flags)

async function draft(select: string): Promise<{ names: string[]; select: unknown; warnings: string }> {
  const result = await start('--select', select, '--dry-run')
  expectExit(result, 0)
  const { roster, plan, warnings } = JSON.parse(result.stdout)
  return {
    names: roster.map(({ name }: { name: string }) => name).sort(),
    select: plan.select,
    warnings: `${warnings}`,
  }
}

async function memberNames(...flags: string[]): Promise<string[]> {
  const { members } = await daemon.json<{ members: { name: string }[] }>('--timeout', '20s', 'members', ...flags)
  return members.map(({ name }) => name)
}

test('selects hosts by a regular expression with nested quantifiers', async () => {
  const { names, select, warnings } = await draft(`role=${NESTED}`)
  expect({ names, select }).toEqual({ names: ['n0'], select: [['role', NESTED]] })
  expect(warnings).not.toContain('cannot evaluate')
  expect(await memberNames('--tag', `role=${NESTED}`)).toEqual(['n0'])
})

test.each([
  ['(?!web).*', 'n1'],
  ['(.)\\1+', 'n1'],
  ['.*(?<=green)', 'n0'],
])(
  'fleetctl resolves the --select pattern %s to host names, and warns that hosts cannot evaluate it',
  async (pattern, name) => {
    const { names, select, warnings } = await draft(`role=${pattern}`)
    expect({ names, select }).toEqual({ names: [name], select: undefined })
    expect(warnings).toContain('hosts cannot evaluate --select')
    expect(await memberNames('--tag', `role=${pattern}`)).toEqual([name])
  },
)

test('rollout start warns if hosts cannot evaluate the --select pattern, even without a terminal', async () => {
  const result = await start('--select', 'role=(?!web).*', '--sign', join(box.dir, 'plan.signed'))
  expectExit(result, 0)
  expect(result.stderr).toContain('warning: hosts cannot evaluate --select')
})

test.each([
  ['role=[[:alpha:]]+', ['n1']],
  ['role=(?i)WEB-.*', ['n0']],
  ['constructor=', ['n0', 'n1']],
])('the pattern %s selects the same hosts in a rollout plan and in members --tag', async (select, names) => {
  expect((await draft(select)).names).toEqual(names)
  expect(await memberNames('--tag', select)).toEqual(names)
})

test('rejects a pattern whose backtracking takes too long', async () => {
  const select = `role=(?!db)${NESTED}`
  for (const result of await Promise.all([
    start('--select', select, '--dry-run', '--timeout', '60s'),
    daemon.ctl('members', '--tag', select),
  ])) {
    expectExit(result, 2)
    expect(result.stderr).toContain('takes too long')
  }
  expect(await memberNames()).toEqual(['n0', 'n1'])
})

test('refuses an invalid pattern', async () => {
  for (const result of [await start('--select', 'role=(', '--dry-run'), await daemon.ctl('members', '--name', '(')]) {
    expectExit(result, 2)
    expect(result.stderr).toContain('expected a regular expression')
  }
})
