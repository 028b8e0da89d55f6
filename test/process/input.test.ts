import { chmodSync, existsSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../support/daemons.ts'
import { deploy, expectExit, webFleet, writeFiles } from './deploy/fleet.ts'

let box: Sandbox
let daemon: Daemon
const file = (name: string): string => join(box.dir, name)
const START = ['rollout', 'start', '--layer', 'app', '--image', 'app:1']

beforeAll(async () => {
  box = await sandbox()
  ;[daemon] = await webFleet(box, 1, () => ({ layers: { app: { driver: 'process', command: ['sleep', '600'] } } }))
  await daemon.json('image', 'build', writeFiles(file('app'), { a: '1' }), '--name', 'app', '--version', '1')
  writeFileSync(file('huge'), '')
  truncateSync(file('huge'), 3 * 2 ** 30)
  chmodSync(file('huge'), 0o600)
})
afterAll(() => box.close())

describe('input that exceeds a limit', () => {
  test.each([
    [['deploy'], 'larger than 1 MiB'],
    [['rollout', 'start', '--file'], 'larger than 1 MiB'],
    [['policy', 'apply'], 'larger than 1 MiB'],
    [['rollout', 'approve'], 'too large to be a plan'],
    [['policy', 'approve'], 'too large to be a policy'],
    [['audit', 'verify', '--file'], 'not an exported audit log'],
    [['image', 'build', '.', '--name', 'a', '--version', '1', '--provenance'], 'larger than 1 MiB'],
    [['secret', 'set', 'A', '--from-file'], 'larger than 64 KiB'],
  ])('the command %j rejects an input file that never ends', async (command, message) => {
    const result = await daemon.ctl(...command, '/dev/zero')
    expectExit(result, 2)
    expect(result.stderr).toContain(message)
  })

  test('refuses a huge key file', async () => {
    const result = await fleetctl(['key', 'show', '--key', file('huge')])
    expectExit(result, 2)
    expect(result.stderr).toContain('too large to be a key')
  })

  test('rejects an exported audit log with a line that is too long', async () => {
    writeFileSync(file('export'), (await daemon.ctl('audit', 'export')).stdout)
    expectExit(await daemon.ctl('audit', 'verify', '--file', file('export')), 0)
    truncateSync(file('export'), 3 * 2 ** 30)
    const result = await daemon.ctl('audit', 'verify', '--file', file('export'))
    expectExit(result, 1)
    expect(result.stdout).toMatch(/line \d+ is too long to be an audit log entry/)
  })

  test('rejects an overlong --reason before reading the deploy file', async () => {
    const result = await daemon.ctl('deploy', file('missing'), '--reason', 'x'.repeat(1_025))
    expectExit(result, 2)
    expect(result.stderr).toContain('at most 1024 characters')
  })

  test('matches an exclude pattern with many wildcards without hanging', async () => {
    const source = writeFiles(file('long-names'), { ['a'.repeat(200)]: '1' })
    const app = { name: 'globs', run: { command: 'true' }, exclude: [`${'*a'.repeat(12)}*b`] }
    const result = await deploy(daemon, source, app, '--dry-run')
    expectExit(result, 0)
  })

  test('accepts a --timeout that exceeds the maximum delay of setTimeout', async () => {
    expect(await daemon.ctl('--timeout', '30d', 'members')).toMatchObject({ code: 0, stderr: '' })
  })

  test('rejects a duration that overflows the date range', async () => {
    const result = await daemon.ctl('invite', '--ttl', '14285000w')
    expectExit(result, 2)
    expect(result.stderr).toContain('the latest supported date')
  })
})

describe('ignored or adjusted input', () => {
  test.each([
    ['members --group a --group web', '--group is given more than once; only the last value is used'],
    ['members --timeout 1m --timeout 2m', '--timeout is given more than once'],
    ['members --tag role=a --tag role=b', '--tag role is given more than once'],
    ['members --timeout 20000.4ms', '--timeout 20000.4ms is rounded to 20000ms'],
    ['members --api-fingerprint AB', '--api-fingerprint is ignored'],
    ['event name caf\ufffd', 'is not valid UTF-8'],
    ['tags --set a=1 --delete a', 'tag a is both set and deleted'],
    [`${START.join(' ')} --dry-run --sign plan`, '--sign is ignored with --dry-run'],
  ])('"fleetctl %s" succeeds with one warning', async (line, warning) => {
    const result = await daemon.ctl(...line.split(' '))
    expectExit(result, 0)
    expect(result.stderr).toMatch(/^warning: [^\n]*\n$/)
    expect(result.stderr).toContain(warning)
  })

  test('does not warn if a repeatable flag is repeated, or a flag is given the same value twice', async () => {
    const line = 'members --status alive --status left --tag a= --tag b= --tag a= --group web --group web'
    expect(await daemon.ctl(...line.split(' '))).toMatchObject({ code: 0, stderr: '' })
  })

  test('with --format json, prints an error and its warnings as a single JSON document', async () => {
    const { stderr } = await daemon.ctl('--format', 'json', 'rtt', 'nobody', '--timeout', '1m', '--timeout', '2m')
    expect(JSON.parse(stderr)).toMatchObject({
      error: { code: 'not-found' },
      warnings: [expect.stringContaining('--timeout is given more than once')],
    })
  })

  test('rollout start warns about plan file settings that it ignores or adjusts', async () => {
    writeFileSync(file('plan.yaml'), 'canary: 5\nreason: !urgent fix\norderBy: rack\n')
    const result = await daemon.ctl(...START, '--file', file('plan.yaml'), '--sign', file('plan.signed'))
    expectExit(result, 0)
    expect(result.stderr).toContain('plan.yaml:2: !urgent is a YAML tag')
    expect(result.stderr).toContain('canary is lowered from 5 to 1')
    expect(result.stderr).toContain('has the tag rack')
  })

  test('policy apply warns when part of a value is parsed as a YAML tag', async () => {
    const { stdout } = await daemon.ctl('policy', 'show', '--yaml')
    writeFileSync(file('policy.yaml'), stdout.replace('pushes: members', 'pushes: ! publishers'))
    const result = await daemon.ctl('policy', 'apply', file('policy.yaml'), '--dry-run')
    expectExit(result, 0)
    expect(result.stderr).toContain('! is a YAML tag')
  })

  test('deploy warns about unintended YAML tags, and about flags that --init ignores', async () => {
    const directory = writeFiles(file('shop'), { a: '1' })
    expect((await daemon.ctl('deploy', directory, '--init', '--version', '2')).stderr).toContain(
      '--version is ignored with --init',
    )
    writeFiles(directory, { 'deploy.yaml': 'name: shop\nsource: .\nrun:\n  command: ! grep -q a b\n' })
    const result = await daemon.ctl('deploy', directory, '--dry-run')
    expectExit(result, 0)
    expect(result.stderr).toContain('deploy.yaml:4: ! is a YAML tag')
  })

  test('rollback --sign only saves a signed request, and warns that --deadline is ignored', async () => {
    const app = (seconds: string) => ({ name: 'shop', run: { command: ['sleep', seconds] } })
    expectExit(await deploy(daemon, file('shop'), app('600')), 0)
    const slow = { ...app('601'), rollout: { minHealthy: '10m' } }
    expectExit(await deploy(daemon, file('shop'), slow, '--detach'), 0)
    const result = await daemon.ctl('rollback', 'shop', '--sign', file('undo'), '--deadline', '1m', '--detach')
    expectExit(result, 0)
    expect(existsSync(file('undo')) && readFileSync(file('undo'), 'utf8')).toMatch(/^[\w-]+\n$/)
    expect(result.stderr).toContain('--deadline is ignored')
    expect((await daemon.json<{ phase: string }>('rollout', 'status')).phase).toBe('rolling')
  })
})

test('deploy reports conflicting rollout settings by their deploy.yaml keys, not by flag names', async () => {
  const app = { name: 'paced', run: { command: 'true' }, rollout: { strategy: 'at-once', maxUnavailable: 1 } }
  const result = await deploy(daemon, file('paced'), app)
  expectExit(result, 2)
  expect(result.stderr).toMatch(/rollout\.strategy at-once .* rollout\.maxUnavailable/)
})
