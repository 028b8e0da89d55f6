import { type ChildProcess, spawn } from 'node:child_process'
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { LogLine } from '../../../protocol/index.ts'
import { ask } from '../../daemon/host/drivers/support.ts'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'

/** An HTTP server that prints each request path to stdout and responds with its version. */
const SERVER = `
const version = require('fs').readFileSync('version', 'utf8')
require('http').createServer((request, response) => {
  process.stdout.write(decodeURIComponent(request.url.slice(1)))
  response.end(version)
}).listen(process.env.PORT, '127.0.0.1', () => console.log('started ' + version))
`

describe('fleetctl logs', () => {
  let box: Sandbox
  /** n0 and n1 run the app behind a wrapper that uses setsid. n2 is in another group. */
  let daemons: Daemon[]
  let ports: number[]
  let follower: ChildProcess | undefined

  const say = (host: number, text: string): Promise<unknown> => ask(ports[host]!, `/${encodeURIComponent(text)}`)
  const logs = (...args: string[]) => daemons[2]!.ctl('logs', 'app', ...args)
  const rollOut = async (version: string): Promise<void> => {
    const directory = join(box.dir, version)
    mkdirSync(directory)
    writeFileSync(join(directory, 'server.cjs'), SERVER)
    writeFileSync(join(directory, 'version'), version)
    await daemons[0]!.json('image', 'build', directory, '--name', 'shop', '--version', version)
    const flags = ['--group', 'web', '--layer', 'app', '--image', `shop:${version}`, '--min-healthy', '100ms']
    expect(await daemons[0]!.ctl('rollout', 'start', ...flags)).toMatchObject({ code: 0 })
  }

  beforeAll(async () => {
    box = await sandbox()
    ports = [await freePort(), await freePort()]
    const layer = (port: number) => ({
      driver: 'process',
      command: ['/bin/sh', '-c', `setsid ${process.execPath} server.cjs & wait`],
      env: { PORT: String(port) },
      checks: [{ http: `http://127.0.0.1:${port}/`, interval: '200ms', timeout: '5s', failures: 50 }],
    })
    daemons = await box.fleet(3, index =>
      index < 2 ? { group: 'web', layers: { app: layer(ports[index]!) } } : { group: 'ops' },
    )
    await eventually('all to be alive', async () => {
      const { members } = await daemons[0]!.json<{ members: { status: string }[] }>('members')
      return members.filter(({ status }) => status === 'alive').length === 3
    })
    await rollOut('v1')
  })
  afterAll(async () => {
    follower?.kill('SIGKILL')
    await box.close()
  })

  it('merges the logs of all hosts by time, through a member that does not run the app', async () => {
    for (const [host, text] of [
      [1, 'one'],
      [0, 'two'],
      [1, '\x1b[31mthree\x1b[0m\x07'],
    ] as const) {
      await say(host, `${text}\n`)
      // Read the log after each write so that every line gets its own timestamp. Lines that fall in the same interval
      // of the log's time index would share a timestamp.
      await logs('--tail', '1')
    }
    const { code, stdout, stderr } = await logs()
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    expect(stdout).toMatch(/^(n[01] \| started v1\n){2}n1 \| one\nn0 \| two\nn1 \| three\\x07\n$/)
  })

  it('filters by host, time and count, and prints one JSON object per line', async () => {
    const { stdout } = await logs('--node', 'n1', '-n', '2', '--since', '1h', '--format', 'json')
    const lines = stdout
      .trimEnd()
      .split('\n')
      .map(line => JSON.parse(line) as LogLine)
    expect(lines).toMatchObject([
      { name: 'n1', text: 'one' },
      { name: 'n1', text: '\x1b[31mthree\x1b[0m\x07' },
    ])
    const since = new Date(lines[1]!.at).toISOString()
    expect((await logs('--since', since, '-t')).stdout).toBe(`n1 | ${since} three\\x07\n`)
  })

  it("fails for a --group without the app, a --node outside the app's group, or an invalid --since", async () => {
    expect((await logs('--group', 'ops')).stderr).toContain('no host of group ops has app app')
    expect((await logs('--node', 'n2')).stderr).toContain('n2 is in group ops, not in web')
    expect((await logs('--since', 'soon')).code).toBe(2)
  })

  it('returns a log in full even if it is larger than the internal buffers', async () => {
    const lines = Array.from({ length: 60_000 }, (_, index) => `line ${index} ${'x'.repeat(90)}`)
    appendFileSync(join(daemons[1]!.dir, 'layers/app/app.log'), `${lines.join('\n')}\n`)
    const { stdout } = await logs('--node', 'n1', '--tail', '60000')
    expect(stdout === lines.map(line => `n1 | ${line}\n`).join('')).toBe(true)
  })

  it('keeps following logs when the app changes release and when a daemon is killed', async () => {
    const seen = { stdout: '', stderr: '' }
    const args = ['--api', `unix:${daemons[2]!.socket}`, 'logs', 'app', '-f', '-n', '1']
    follower = spawn(process.execPath, [FLEETCTL, ...args])
    for (const stream of ['stdout', 'stderr'] as const)
      follower[stream]!.on('data', chunk => {
        seen[stream] += chunk
      })
    const shows = (stream: keyof typeof seen, text: string): Promise<unknown> =>
      eventually(text, () => seen[stream].includes(text), { seen: () => seen })
    await shows('stdout', 'n1 | line 59999')
    await say(0, 'no newline')
    await shows('stdout', 'n0 | no newline\n')

    await rollOut('v2')
    expect(await Promise.all(ports.map(port => ask(port)))).toEqual(['v2', 'v2'])
    for (const name of ['n0', 'n1']) await shows('stdout', `${name} | started v2\n`)

    daemons[1]!.kill('SIGKILL')
    await shows('stderr', 'fleetctl: logs: n1 ')
    await say(1, 'while the daemon was down\n')
    expect(await logs('--group', 'web', '-n', '1')).toMatchObject({
      code: 0,
      stdout: 'n0 | started v2\n',
      stderr: expect.stringMatching(/^fleetctl: logs: n1 (did not answer|is failed)/),
    })
    await daemons[1]!.restart()
    await shows('stdout', 'n1 | while the daemon was down\n')
    expect(seen.stdout.trimEnd().split('\n')).toHaveLength(6)
  })
})
