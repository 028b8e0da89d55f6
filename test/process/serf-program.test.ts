import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { greeted } from '../daemon/api/serf/client.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { freePort } from '../support/ports.ts'
import { type SerfResult, serf, serfMonitor } from '../support/serf.ts'
import { eventually } from '../support/wait.ts'

// Runs Debian's serf CLI against three real daemons.

let box: Sandbox
let daemons: Daemon[]
let address: string
const SECRET = 'correct horse'

const run = (command: string, ...args: string[]): Promise<SerfResult> => serf(address, command, ...args)
const prints = async (command: string, ...args: string[]): Promise<string> => {
  const { code, stdout, stderr } = await run(command, ...args)
  expect(code, `serf ${command}: ${stderr}${stdout}`).toBe(0)
  return stdout
}

describe.skipIf(lacks('serf'))('the serf CLI against real daemons', () => {
  beforeAll(async () => {
    box = await sandbox()
    const port = await freePort()
    address = `127.0.0.1:${port}`
    const token = join(box.dir, 'serf.token')
    writeFileSync(token, `${SECRET}\n`, { mode: 0o600 })
    daemons = await box.fleet(3, index => ({
      flags: [
        ...['--tag', `role=${index === 0 ? 'web' : 'db'}`],
        ...(index === 0 ? ['--serf-rpc', address] : []),
        ...(index === 2 ? ['--serf-rpc', '127.0.0.1:0', '--serf-rpc-auth-file', token] : []),
      ],
    }))
    await eventually(
      'all three to be seen alive',
      async () => (await prints('members')).match(/ alive /g)?.length === 3,
    )
  })
  afterAll(() => box?.close())

  test('"serf members" lists the same members as "fleetctl members"', async () => {
    const { members } = JSON.parse(await prints('members', '-format', 'json'))
    expect(members.map(({ name, addr, status, tags }: Record<string, unknown>) => [name, addr, status, tags])).toEqual(
      daemons.map(({ name, port }) => [name, `127.0.0.1:${port}`, 'alive', { role: name === 'n0' ? 'web' : 'db' }]),
    )
    expect(await prints('members', '-tag', 'role=d.', '-name', 'n1')).toMatch(/^n1 .* alive {2}role=db\s*$/)
    expect((await prints('members', '-role', 'db')).match(/^n\d/gm)).toEqual(['n1', 'n2'])
    expect((await prints('members', '-detailed')).match(/Protocol Version: 5/g)).toHaveLength(3)
  })

  test('serf info prints agent details, and serf rtt prints an estimated round-trip time', async () => {
    const info = JSON.parse(await prints('info', '-format', 'json'))
    expect(info).toMatchObject({
      agent: { name: 'n0' },
      serf: { members: '3', failed: '0', left: '0', encrypted: 'true' },
      tags: { role: 'web' },
    })
    const estimate = await eventually('a coordinate of n1', async () => {
      const { code, stdout } = await run('rtt', 'n1')
      return code === 0 && stdout
    })
    expect(estimate).toMatch(/^Estimated n1 <-> n0 rtt: \d+\.\d{3} ms\n$/)
    expect(await prints('rtt', 'n0', 'n1')).toMatch(/^Estimated n0 <-> n1 rtt: /)
    expect(await prints('info')).toMatch(/agent:\n\s+name = n0/)
  })

  test('an event sent with "serf event" reaches another node and appears in "serf monitor"', async () => {
    const monitor = serfMonitor(address, '-log-level', 'debug')
    try {
      await eventually('the monitor to show the event', async () => {
        expect(await prints('event', 'deploy', 'v2')).toContain("Event 'deploy' dispatched!")
        return monitor.text().includes('Name: "deploy"')
      })
      await prints('event', '-coalesce=false', 'restart')
      await eventually('n1 to have both', async () => {
        const { stdout } = await daemons[1]!.ctl('--format', 'json', 'events')
        return stdout.includes('"deploy"') && /"restart".*"coalesce":false/.test(stdout)
      })
      await eventually('the monitor to show log lines', async () => {
        await run('join', `127.0.0.1:${await freePort()}`)
        return monitor.text().includes('[DEBUG] fleetd: ')
      })
    } finally {
      expect(await monitor.interrupt()).toBe(0)
    }
  })

  test('serf query collects acks from all nodes and a response from a streaming RPC client', async () => {
    const responder = await greeted(address)
    await responder.ask('stream', 1, { Type: 'query:load' })
    const told = (async () => {
      await responder.next()
      const { ID, Payload } = (await responder.next()) as { ID: number; Payload: Uint8Array }
      await responder.ask('respond', 2, { ID, Payload: Buffer.concat([Payload, Buffer.from(': 0.5\n')]) })
    })()
    const answer = await prints('query', '-timeout', '2s', 'load', 'now')
    await told
    responder.close()
    const lines = ["Ack from 'n0'", "Ack from 'n1'", "Ack from 'n2'", "Response from 'n0': now: 0.5", 'Total Acks: 3']
    for (const line of lines) expect(answer).toContain(line)
    const chosen = JSON.parse(
      await prints('query', '-format', 'json', '-timeout', '1s', '-node', 'n1', '-tag', 'role=d', 'load'),
    )
    expect(chosen).toEqual({ Acks: ['n1'], Responses: {} })
    expect(await prints('query', '-timeout', '1s', '-no-ack', '-relay-factor', '2', 'load')).not.toContain('Ack')
  })

  test('serf reachability contacts all live nodes', async () => {
    expect(await prints('reachability', '-verbose')).toContain('Successfully contacted all live nodes')
  })

  test('serf tags sets and deletes tags, and peers see the changes', async () => {
    await prints('tags', '-set', 'dc=east', '-set', 'rack=7', '-delete', 'role')
    await eventually('n1 to hear of the tags', async () => {
      const { members } = await daemons[1]!.json<{ members: { name: string; tags: object }[] }>('members')
      return isDeepStrictEqual(members.find(({ name }) => name === 'n0')?.tags, { dc: 'east', rack: '7' })
    })
    const refused = await run('tags', '-set', 'no spaces=1')
    expect(refused.code).toBe(1)
    expect(refused.stdout + refused.stderr).toContain('expected letters')
  })

  test('serf join counts the nodes reached, and reports the cause if it reaches none', async () => {
    expect(await prints('join', `127.0.0.1:${daemons[1]!.port}`)).toContain('by contacting 1 nodes')
    expect(await prints('join', '-replay', `127.0.0.1:${daemons[2]!.port}`)).toContain('by contacting 1 nodes')
    const nobody = await run('join', `127.0.0.1:${await freePort()}`)
    expect(nobody.code).toBe(1)
    expect(nobody.stdout + nobody.stderr).toContain('no member answered')
  })

  const key = Buffer.alloc(16).toString('base64')
  test.each(['-list', `-install=${key}`, `-use=${key}`, `-remove=${key}`])(
    'serf keys %s reports that there are no encryption keys',
    async flag => {
      const { code, stdout, stderr } = await run('keys', flag)
      expect(code).toBe(1)
      expect(stdout + stderr).toContain('this fleet has no symmetric keys')
    },
  )

  test('a daemon that requires a token accepts only the correct -rpc-auth', async () => {
    const [, theirs] = /listening for Serf RPC clients on (127\.0\.0\.1:\d+)/.exec(daemons[2]!.log())!
    expect((await serf(theirs!, 'members', '-rpc-auth', SECRET)).code).toBe(0)
    for (const flags of [[], ['-rpc-auth', 'wrong']]) {
      const { code, stdout, stderr } = await serf(theirs!, 'members', ...flags)
      expect(code).toBe(1)
      expect(stdout + stderr).toMatch(/uthentication/)
    }
  })

  test('lists a dead member as failed, and removes it on force-leave -prune', async () => {
    daemons[1]!.kill('SIGKILL')
    await eventually('n1 to be seen failed', async () => (await prints('members', '-status', 'failed')).includes('n1'))
    await prints('force-leave', 'n1')
    await eventually('n1 to be seen left', async () => (await prints('members', '-status', 'left')).includes('n1'))
    await prints('force-leave', '-prune', 'n1')
    await eventually('n1 to be forgotten', async () => !(await prints('members')).includes('n1'))
    expect((await run('force-leave', 'nobody')).code).toBe(1)
  })

  test('serf leave stops the daemon, and peers mark it as left', async () => {
    expect(await prints('leave')).toBe('Graceful leave complete\n')
    expect(await daemons[0]!.exited()).toBe(0)
    const [, theirs] = /listening for Serf RPC clients on (127\.0\.0\.1:\d+)/.exec(daemons[2]!.log())!
    await eventually('n2 to see n0 as left', async () => {
      const { stdout } = await serf(theirs!, 'members', '-rpc-auth', SECRET, '-status', 'left')
      return stdout.includes('n0')
    })
  })
})
