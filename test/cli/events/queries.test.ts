import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import type { Millis } from '../../../protocol/index.ts'
import { type Fake, member, nodeId } from '../../daemon/api/http/fake/index.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

const base64url = (data: string | Uint8Array): string => Buffer.from(data).toString('base64url')
const linesOf = (text: string): Record<string, unknown>[] =>
  text
    .trimEnd()
    .split('\n')
    .map(line => JSON.parse(line) as Record<string, unknown>)

test('query sends its filters to the daemon, and prints each answer and the totals', async () => {
  fake.answers = [
    { type: 'ack', node: nodeId(), name: 'beta', payload: '' },
    { type: 'response', node: nodeId(), name: 'beta', payload: base64url('up \u001b[2J3 days\n') },
  ]
  const { code, stdout } = await ctl.run([
    ...['query', 'uptime', 'now', '--node', 'beta', '--node', 'gamma', '--tag', 'role=d.', '--group', 'web'],
    ...['--zone', 'z1', '--timeout', '15s'],
  ])
  expect(code).toBe(0)
  expect(stdout).toBe('Ack from beta\nResponse from beta: up  [2J3 days\nTotal acks: 1\nTotal responses: 1\n')
  expect(fake.asked).toEqual([
    {
      name: 'uptime',
      payload: Uint8Array.from(Buffer.from('now')),
      nodes: ['beta', 'gamma'],
      tags: { role: 'd.' },
      groups: ['web'],
      zones: ['z1'],
      ack: true,
      timeoutMs: 15_000,
    },
  ])
  await ctl.run(['query', 'uptime', '--no-ack'])
  expect(fake.asked[1]).toMatchObject({ ack: false, timeoutMs: 0, nodes: [] })
})

test('query --format json prints one object per line and base64-encodes binary payloads', async () => {
  fake.answers = [
    { type: 'response', node: nodeId(), name: 'beta', payload: base64url('text') },
    { type: 'response', node: nodeId(), name: 'gamma', payload: base64url(Uint8Array.of(0xff, 0xfe)) },
  ]
  const { stdout } = await ctl.run(['--format', 'json', 'query', 'q'])
  expect(linesOf(stdout)).toMatchObject([
    { type: 'response', name: 'beta', payload: 'text' },
    { type: 'response', name: 'gamma', payloadBase64: '//4=' },
    { type: 'totals', acks: 0, responses: 2 },
  ])
})

test('a malformed query exits with a usage error', async () => {
  expect(await ctl.run(['query'])).toMatchObject({ code: 2 })
  expect(await ctl.run(['query', 'q', '--tag', 'novalue'])).toMatchObject({ code: 2 })
  expect(await ctl.run(['query', 'bad\nname'])).toMatchObject({ code: 2 })
  expect(fake.asked).toEqual([])
})

test('fleetctl reachability succeeds if all live members answer, and otherwise lists those that did not', async () => {
  fake.members.push(member('dead', { status: 'failed' }), member('doubted', { status: 'suspect' }))
  const answers = fake.members
    .filter(({ name }) => name !== 'dead')
    .map(({ id, name }) => ({ type: 'ack' as const, node: id, name, payload: '' }))
  fake.answers = answers
  const fine = await ctl.run(['reachability', '--verbose'])
  expect(fine).toMatchObject({ code: 0, stderr: '' })
  expect(fine.stdout).toMatch(/^Pinging 4 live members\n {2}alpha after \d+ ms\n[\s\S]*All 4 answered within/)
  expect(fake.asked[0]).toMatchObject({ name: '_ping', ack: true, nodes: [] })

  fake.answers = answers.slice(0, 2)
  const poor = await ctl.run(['reachability'])
  expect(poor.code).toBe(1)
  expect(poor.stderr).toMatch(/2 of 4 live members answered; missing: gamma, doubted\n {2}What to check:\n/)
  const json = await ctl.run(['--format', 'json', 'reachability'])
  expect(json.code).toBe(1)
  expect(linesOf(json.stdout)).toMatchObject([
    { expected: 4, reached: 2, missing: [{ name: 'gamma' }, { name: 'doubted' }] },
  ])
})

test('force-leave sends the node name and the --prune flag to the daemon', async () => {
  expect((await ctl.run(['force-leave', 'gamma'])).code).toBe(0)
  expect(await ctl.json('force-leave', 'gamma', '--prune')).toEqual({ node: 'gamma', prune: true })
  expect(fake.dismissed).toEqual(['gamma', 'gamma pruned'])
})

test('monitor streams log lines and events until it is interrupted', async () => {
  const [, beta] = fake.members
  fake.happened = [
    { type: 'log', at: 0 as Millis, level: 'warn', message: 'slow\u001b[1m', fields: { layer: 'app' } },
    { type: 'members', event: 'failed', members: [{ ...beta!, addrs: beta!.addrs, tags: {} }] },
    {
      type: 'query',
      id: 'x',
      ltime: 3,
      asker: fake.id,
      name: 'uptime',
      payload: base64url('p'),
      deadline: 0 as Millis,
    },
  ]
  const { code, stdout } = await ctl.run(['monitor'], {
    onStdout: (text, kill) => void (text.split('\n').length > 3 && kill()),
  })
  expect(code).toBe(130)
  expect(stdout.split('\n')).toEqual([
    '1970-01-01T00:00:00.000Z warn  slow [1m layer=app',
    'member-failed beta /ip4/192.0.2.10/tcp/7946',
    `query uptime ltime=3 by=${fake.id} p`,
    '',
  ])
  const json = await ctl.run(['--format', 'json', 'monitor', '--log-level', 'debug'], {
    onStdout: (text, kill) => void (text.split('\n').length > 3 && kill()),
  })
  expect(linesOf(json.stdout)).toMatchObject([
    { type: 'log', message: 'slow\u001b[1m' },
    { type: 'members', event: 'failed', members: [{ name: 'beta' }] },
    { type: 'query', name: 'uptime', payload: 'p' },
  ])
  expect(await ctl.run(['monitor', '--log-level', 'loud'])).toMatchObject({ code: 2 })
})

test('query sends the payload "-" literally and warns that standard input is not read', async () => {
  const { code, stderr } = await ctl.run(['query', 'q', '-'])
  expect(code).toBe(0)
  expect(stderr).toMatch(/^warning: .*does not read standard input.*\n$/)
  expect(fake.asked).toMatchObject([{ payload: Uint8Array.from(Buffer.from('-')) }])
  expect((await ctl.run(['query', 'q', 'text'])).stderr).toBe('')
})
