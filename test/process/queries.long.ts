import { spawn } from 'node:child_process'
import { resolve } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleDaemon } from '../../build.mjs'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

interface Line {
  type: string
  name: string
  payload?: string
  acks?: number
  responses?: number
}

let box: Sandbox
let daemons: Daemon[]

beforeAll(async () => {
  const program = resolve(import.meta.dirname, '../../dist/test/answering/fleetd.js')
  await bundleDaemon(program, { 'daemon/cluster/event-bus.ts': 'test/process/answering-event-bus.ts' })
  box = await sandbox()
  daemons = await box.fleet(5, index => ({
    program,
    zone: index < 3 ? 'east' : 'west',
    flags: ['--tag', `role=${index % 2 === 0 ? 'db' : 'web'}`],
  }))
  for (const daemon of daemons)
    await eventually(
      'it to see five alive',
      async () => (await statuses(daemon)).join() === 'alive,alive,alive,alive,alive',
    )
})
afterAll(() => box?.close())

const statuses = async (daemon: Daemon): Promise<string[]> => {
  const { members } = await daemon.json<{ members: { status: string }[] }>('members')
  return members.map(({ status }) => status)
}
const ask = async (daemon: Daemon, ...args: string[]): Promise<Line[]> => {
  const { code, stdout, stderr } = await daemon.ctl('--format', 'json', 'query', ...args)
  if (code !== 0) throw new Error(stderr)
  return stdout
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as Line)
}
const names = (lines: readonly Line[], type: string): string =>
  lines
    .filter(line => line.type === type)
    .map(line => line.name)
    .sort()
    .join(' ')

test('a query returns acks and responses from the members that match its filters, with totals', async () => {
  const all = await ask(daemons[1]!, 'echo', 'hello', '--timeout', '2s')
  expect(names(all, 'ack')).toBe('n0 n1 n2 n3 n4')
  expect(names(all, 'response')).toBe('n0 n1 n2 n3 n4')
  expect(all.filter(line => line.type === 'response').every(line => line.payload === 'hello')).toBe(true)
  expect(all.at(-1)).toEqual({ type: 'totals', acks: 5, responses: 5 })

  const filtered = await ask(daemons[1]!, 'echo', '--tag', 'role=d.', '--zone', 'east', '--timeout', '2s')
  expect(names(filtered, 'ack')).toBe('n0 n2')
  expect(names(filtered, 'response')).toBe('n0 n2')
  // A tag pattern must match the whole value, so a prefix selects no member.
  expect(names(await ask(daemons[1]!, 'echo', '--tag', 'role=d', '--timeout', '1s'), 'ack')).toBe('')

  const quiet = await ask(daemons[3]!, 'nobody-knows', '--node', 'n4', '--no-ack', '--timeout', '1s')
  expect(quiet).toEqual([{ type: 'totals', acks: 0, responses: 0 }])
})

test('a query and its response can carry a 64 KiB payload, and a larger query is rejected', async () => {
  const payload = 'x'.repeat(64 * 1024)
  const lines = await ask(daemons[0]!, 'echo', payload, '--node', 'n3', '--timeout', '3s')
  expect(lines.find(line => line.type === 'response')).toMatchObject({ name: 'n3', payload })
  const tooLarge = await daemons[0]!.ctl('query', 'echo', `${payload}x`)
  expect(tooLarge.code).not.toBe(0)
})

test('rejects a tag pattern that cannot be evaluated in linear time, and gives the reason', async () => {
  const { code, stderr } = await daemons[0]!.ctl('query', 'echo', '--tag', 'role=(a)\\1')
  expect(code).toBe(2)
  expect(stderr).toContain('invalid regular expression')
})

test('text output lists each ack and response, followed by the totals', async () => {
  const { stdout } = await daemons[0]!.ctl('query', 'echo', 'hi', '--node', 'n2', '--timeout', '1s')
  expect(stdout.trim().split('\n').sort()).toEqual([
    'Ack from n2',
    'Response from n2: hi',
    'Total acks: 1',
    'Total responses: 1',
  ])
})

test("monitor streams queries, member changes and log lines, including lines below the daemon's log level", async () => {
  const child = spawn(process.execPath, [
    ...[FLEETCTL, '--api', `unix:${daemons[4]!.socket}`, '--format', 'json'],
    ...['monitor', '--log-level', 'trace'],
  ])
  try {
    let text = ''
    child.stdout.on('data', (part: Buffer) => {
      text += part
    })
    await eventually('it to see a query, a tag change and a line', async () => {
      await ask(daemons[0]!, 'monitored', 'p', '--timeout', '200ms')
      await daemons[1]!.ctl('tags', '--set', `turn=${text.length}`)
      const seen = text
        .split('\n')
        .slice(0, -1)
        .map(line => JSON.parse(line) as Record<string, unknown>)
      return (
        seen.some(({ type, name, payload }) => type === 'query' && name === 'monitored' && payload === 'p') &&
        seen.some(({ type, event }) => type === 'members' && event === 'update') &&
        seen.some(({ type, level }) => type === 'log' && level === 'debug')
      )
    })
  } finally {
    child.kill('SIGKILL')
  }
})

test('force-leave rejects a live node, and lets any member remove or prune a failed node', async () => {
  const [asked, , , , victim] = daemons as [Daemon, Daemon, Daemon, Daemon, Daemon]
  const others = daemons.slice(0, 4)
  const alive = await asked.ctl('force-leave', 'n4')
  expect(alive.code).toBe(5)
  expect(alive.stderr).toContain('cannot mark n4 as left: it is alive; run "fleetctl leave" on it')

  expect((await asked.ctl('reachability')).code).toBe(0)
  // A frozen daemon is still listed as alive for a moment. `fleetctl reachability` must report it as missing.
  victim.kill('SIGSTOP')
  const missing = await asked.ctl('reachability', '--timeout', '1500ms')
  expect(missing.code).toBe(1)
  expect(missing.stderr).toMatch(/4 of 5 live members answered; missing: n4[\s\S]*What to check/)
  victim.kill('SIGKILL')
  await victim.exited()

  const everywhere = (status: string | undefined) => async (): Promise<boolean> => {
    for (const daemon of others) {
      const { members } = await daemon.json<{ members: { name: string; status: string }[] }>('members')
      if (members.find(({ name }) => name === 'n4')?.status !== status) return false
    }
    return true
  }
  await eventually('all to see it failed', everywhere('failed'))
  expect((await daemons[2]!.ctl('force-leave', 'n4')).code).toBe(0)
  await eventually('all to see it left', everywhere('left'))
  expect((await daemons[1]!.ctl('force-leave', 'n4', '--prune')).code).toBe(0)
  await eventually('all to list it no more', everywhere(undefined))
  expect((await asked.ctl('force-leave', 'n4')).code).toBe(1)
  expect((await asked.ctl('reachability')).code).toBe(0)

  daemons[4] = await victim.restart()
  await eventually('it to be alive to all again', everywhere('alive'))
})
