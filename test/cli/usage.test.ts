import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { TREE } from '../../cli/program.ts'
import { VERSION } from '../../cli/version.ts'
import { FleetError } from '../../protocol/index.ts'
import { type Fake, fakeService } from '../daemon/api/http/fake/index.ts'
import { type Bench, bench } from './support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

test('every command has a usage example that invokes it', () => {
  const { commands, groups } = TREE
  const all = [
    ...commands.map(({ usage, example }) => [usage, example] as const),
    ...groups.flatMap(({ name, commands }) => commands.map(each => [`${name} ${each.usage}`, each.example] as const)),
  ]
  expect(all.length).toBeGreaterThan(60)
  for (const [usage, example] of all) expect(example).toMatch(new RegExp(`fleetctl ${usage.replace(/ [<[].*/, '')}`))
})

test.each(['members', 'image build', 'rollout start'])('fleetctl %s --help prints an example', async command => {
  const { code, stdout } = await ctl.run([...command.split(' '), '--help'])
  expect(code).toBe(0)
  expect(stdout).toMatch(new RegExp(`Example:\\n {2}fleetctl ${command}`))
})

test.each([
  [['membrs'], /unknown command 'membrs'; did you mean members\?/],
  [['members', '--formt', 'json'], /unknown option '--formt'; did you mean --format\?/],
  [['rollout', 'strat'], /rollout: unknown command 'strat'; did you mean start\?/],
  [['image', 'build', '--name', 'a', '--version', 'b'], /image build: missing required argument 'path'/],
  [['image', 'build', '.'], /image build: required option '--name <name>' not specified/],
  [['members', 'extra'], /too many arguments/],
  [['--format', 'xml', 'members'], /is invalid: expected text, json/],
  [['--timeout', '10', 'members'], /expected a length of time/],
  [['members', '--sort', 'age'], /expected name, rtt/],
  [['members', '--name', '('], /expected a regular expression/],
  [['invite', '--class', 'spaceship'], /expected cloud, physical, intermittent/],
  [['rollout', 'start', '--max-unavailable', '0'], /whole number of at least 1/],
  [['--api', 'nonsense', 'members'], /not an address; use unix:PATH, HOST:PORT, https:/],
])('%j prints a one-line usage error and exits with 2', async (args, message) => {
  const { code, stdout, stderr } = await ctl.run(args)
  expect(code).toBe(2)
  expect(stdout).toBe('')
  expect(stderr).toMatch(message)
  expect(stderr).toMatch(/^fleetctl: [^\n]*\n$/)
})

test('help COMMAND prints the same output as COMMAND --help', async () => {
  for (const command of [[], ['image'], ['image', 'diff']])
    expect(await ctl.run(['help', ...command])).toEqual(await ctl.run([...command, '--help']))
})

test('a command group without a subcommand lists its commands', async () => {
  for (const args of [[], ['image']]) {
    const { code, stderr } = await ctl.run(args)
    expect(code).toBe(2)
    expect(stderr).toContain(args.length === 0 ? 'Everyday commands:\n  deploy ' : 'Commands:\n  build ')
  }
})

test.each(['--format JSON', '--format=Json'])('%s prints errors as JSON', async flag => {
  const { stderr } = await ctl.run([...flag.split(' '), 'membrs'])
  expect(JSON.parse(stderr)).toMatchObject({ error: { code: 'bad-input' } })
})

test('--format json prints daemon errors and usage errors as JSON', async () => {
  fake.failNext = new FleetError('conflict', 'generation 8 is active', { detail: { generation: 8 } })
  const failed = await ctl.run(['members', '--format', 'json'])
  expect(failed.code).toBe(6)
  expect(JSON.parse(failed.stderr)).toEqual({
    error: { code: 'conflict', message: 'generation 8 is active', generation: 8 },
  })
  const usage = await ctl.run(['--format=json', 'membrs'])
  expect(JSON.parse(usage.stderr)).toMatchObject({ error: { code: 'bad-input' } })
})

test.each([
  ['refused', 5],
  ['unauthorized', 5],
  ['conflict', 6],
  ['no-quorum', 7],
  ['unavailable', 8],
  ['timeout', 9],
  ['internal', 1],
  ['not-found', 1],
] as const)('maps the daemon error %s to exit code %i', async (code, exit) => {
  fake.failNext = new FleetError(code, 'because')
  expect(await ctl.run(['members'])).toEqual({ code: exit, stdout: '', stderr: 'fleetctl: members: because\n' })
})

test('exits with 8 and explains how to start the daemon when none is running', async () => {
  for (const api of [`unix:${join(ctl.dir, 'nobody.sock')}`, '127.0.0.1:1']) {
    const { code, stderr } = await ctl.run(['members', '--api', api])
    expect(code).toBe(8)
    expect(stderr).toMatch(/no daemon answers at .*; start one with "fleetd"/)
  }
  const version = await ctl.run(['version', '--api', '127.0.0.1:1'])
  expect(version).toMatchObject({ code: 8, stdout: `fleetctl ${VERSION}\n` })
})

test('exits with 8 and a clear error when the server is not a fleetd', async () => {
  const server = createServer(socket => socket.resume().end('HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n<hi>'))
  await new Promise<void>(done => void server.listen(0, '127.0.0.1', done))
  const { port } = server.address() as { port: number }
  const { code, stderr } = await ctl.run(['members', '--api', `127.0.0.1:${port}`])
  expect(code).toBe(8)
  expect(stderr).toContain('is not a fleetd')
  await new Promise(done => void server.close(done))
})

test('exits with 9 when the daemon does not answer within --timeout', async () => {
  let release = (): void => undefined
  fake.hang = new Promise<void>(done => {
    release = done
  })
  const { code, stderr } = await ctl.run(['members', '--timeout', '150ms'])
  release()
  expect(code).toBe(9)
  expect(stderr).toMatch(/0\.15 s.*--timeout/)
})

test('policy show fails when the daemon belongs to no fleet', async () => {
  Object.assign(fake, { authority: fakeService().authority })
  const { code, stderr } = await ctl.run(['policy', 'show'])
  expect(code).toBe(1)
  expect(stderr).toContain('belongs to no fleet')
})

test('FLEETCTL_API selects the daemon, and --api overrides it', async () => {
  expect((await ctl.run(['info'], { env: { FLEETCTL_API: '127.0.0.1:1' } })).code).toBe(8)
  expect((await ctl.run(['info', '--api', ctl.address], { env: { FLEETCTL_API: '127.0.0.1:1' } })).code).toBe(0)
})
