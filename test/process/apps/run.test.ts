import { spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { afterAll, beforeAll, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { runSession } from '../../../cli/apps/jobs/session.ts'
import { createContext } from '../../../cli/context.ts'
import {
  EXEC_ORDER,
  formatKeyFile,
  generateKeyPair,
  type KeyPair,
  open,
  RUN_ORDER,
  sign,
} from '../../../protocol/index.ts'
import { isRunning } from '../../compat/support.ts'
import { type Daemon, FLEETCTL, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { openPty } from '../../support/pty.ts'
import { type DeployerFleet, deployerFleet } from '../deploy/deployer-fleet.ts'
import { deploy, expectExit, writeFiles } from '../deploy/fleet.ts'
import { gate, POLL } from './support.ts'

const SECRET = 'hunter2hunter2'
let box: Sandbox
let fleet: DeployerFleet
/** A member of another group, which relays fleetctl's requests to `host`. */
let relay: Daemon
let host: Daemon
let deployerKey: string

beforeAll(async () => {
  box = await sandbox()
  fleet = await deployerFleet(box, ['office', 'web'])
  ;[relay, host] = fleet.daemons as [Daemon, Daemon]
  deployerKey = join(box.dir, 'deployer.key')
  writeFileSync(deployerKey, formatKeyFile(fleet.key), { mode: 0o600 })
  const value = join(writeFiles(join(box.dir, 'secret'), { value: SECRET }), 'value')
  expectExit(
    await host.ctl('secret', 'set', 'SHOP_TOKEN', '--group', 'web', '--from-file', value, '--allow-host', 'n1'),
    0,
  )
  const command = 'echo $$ > "$FLEET_DATA/pid"; exec sleep 3600'
  const run = { command, env: { MODE: 'live' }, secrets: ['SHOP_TOKEN'] }
  const jobs = { report: { command: 'echo "$SHOP_TOKEN" | tee -a "$FLEET_DATA/reports"', schedule: '@yearly' } }
  for (const name of ['shop', 'admin'])
    expectExit(await deploy(host, writeFiles(join(box.dir, name), { name }), { name, group: 'web', run, jobs }), 0)
})
afterAll(() => box?.close())

const argv = (...args: string[]): string[] => [
  FLEETCTL,
  '--api',
  `unix:${relay.socket}`,
  '--key',
  box.operatorKey,
  ...args,
]

function start(...command: string[]) {
  const child = spawn(process.execPath, argv('run', 'shop', '--', ...command))
  child.stdin.on('error', () => undefined)
  return child
}

test.concurrent("fleetctl run gives a command the app's files and variables, and returns its output and exit code", async ({
  expect,
}) => {
  const script = 'cat name; echo " $MODE $SHOP_TOKEN $1"; id -un > /dev/stderr; exit 42'
  const result = await relay.ctl('run', 'shop', '--', 'sh', '-c', script, 'sh', "--format json '${FLEET_DATA}")
  expect(result).toMatchObject({ code: 42, stdout: `shop live ${SECRET} --format json '\${FLEET_DATA}\n` })
  if (process.getuid?.() === 0) expect(result.stderr).toBe('nobody\n')
  expect(await host.ctl('run', 'shop', '--', 'no-such-program')).toMatchObject({ code: 127 })

  await host.ctl('run', 'shop', '--', 'echo', SECRET)
  const { stdout: audit } = await host.ctl('audit', 'list')
  expect(audit).toContain('["echo","[redacted]"]')
  expect(audit).toContain('failed with exit code 42')
})

test.concurrent('passes binary input and output through unchanged, even with a slow reader', async ({ expect }) => {
  const input = randomBytes(8 * 1024 * 1024)
  const child = start('cat', '/dev/stdin')
  const closed = once(child, 'close')
  child.stdin.end(input)
  await once(child.stdout, 'readable')
  const hashOf = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')
  expect(hashOf(await buffer(child.stdout))).toBe(hashOf(input))
  expect(await closed).toEqual([0, null])
})

test.concurrent('the session ends when the command exits, even if input is still unread', async ({ expect }) => {
  const child = start('sh', '-c', 'head -c 5; exit 4')
  const closed = once(child, 'close')
  child.stdin.write(Buffer.alloc(8 * 1024 * 1024, 'a'))
  expect(await text(child.stdout)).toBe('aaaaa')
  expect(await closed).toEqual([4, null])
})

test.concurrent('killing fleetctl stops the command and its child processes', async ({ expect }) => {
  const child = start('sh', '-c', 'setsid sleep 3600 & echo $$ $!; exec sleep 3600')
  const pids = `${(await once(child.stdout, 'data'))[0]}`.split(' ').map(Number)
  expect(pids.map(isRunning)).toEqual([true, true])
  child.kill('SIGKILL')
  await expect.poll(() => pids.map(isRunning), POLL).toEqual([false, false])
})

test.concurrent('killing fleetctl stops a command that has unread input', async ({ expect }) => {
  const child = start('sh', '-c', 'echo $$; exec sleep 3600')
  const pid = Number((await once(child.stdout, 'data'))[0])
  child.stdin.write(Buffer.alloc(64 * 1024 * 1024))
  expectExit(await relay.ctl('run', 'shop', '--', 'true'), 0)
  child.kill('SIGKILL')
  await expect.poll(() => isRunning(pid), POLL).toBe(false)
})

test.concurrent('the audit log records the last argument of a long command line', async ({ expect }) => {
  expectExit(await host.ctl('run', 'shop', '--', 'true', ' '.repeat(3_000), 'hidden'), 0)
  expect((await host.ctl('audit', 'list')).stdout).toContain('"hidden"]')
})

test.concurrent('allocates a PTY, and forwards the terminal size and Ctrl-C', async ({ expect }) => {
  const run = [process.execPath, ...argv('run', 'shop', '--', 'sh', '-i')].join(' ')
  const pty = openPty(`tty; ${run}; echo "exit $?"; stty -a`, { columns: 100 })
  const [device] = /\/dev\/pts\/\d+/.exec(await pty.until(/\/dev\/pts\/\d+[\s\S]*[$#] $/))!
  pty.type('stty size; echo $TERM\r')
  await pty.until(/40 100\r\nxterm/)
  await once(spawn('stty', ['-F', device, 'rows', '30', 'cols', '77']), 'close')
  pty.type('until [ "$(stty size)" = "30 77" ]; do sleep 0.1; done; sh -c "echo re\'\'sized; exec sleep 3600"\r')
  await pty.until(/resized/)
  pty.type('\x03')
  await pty.until(/[$#] $/)
  pty.type('exit 5\r')
  await pty.ended()
  expect(pty.text()).toMatch(/exit 5\r?\nspeed[\s\S]*\sopost[\s\S]* icanon/)
})

test.concurrent("a deployer's key runs commands in its own app only", async ({ expect }) => {
  const remote = ['--api', fleet.address, '--api-fingerprint', fleet.fingerprint, '--key', deployerKey]
  expect(await fleetctl([...remote, 'run', 'shop', '--', 'cat', 'name'])).toMatchObject({ code: 0, stdout: 'shop' })
  const refused = await relay.ctl('--key', deployerKey, 'run', 'admin', '--', 'cat', 'name')
  expect(refused).toMatchObject({ code: 5, stdout: '', stderr: expect.stringContaining('may not deploy admin') })
})

test.concurrent("exec has the running program's user, variables, directory, network and cgroup", async ({ expect }) => {
  const describe = `
    for pid in $$ $(cat "$FLEET_DATA/pid"); do
      at=/proc/$pid; grep -E '^(Uid|Gid|Groups|NoNewPrivs|CapEff)' $at/status; readlink $at/cwd $at/ns/net; cat $at/cgroup
      tr '\\0' '\\n' < $at/environ | grep -Ev '^(FLEET_TASK|FLEET_RUN|PWD|SHLVL|_)=' | sort; echo ---
    done; exit 9`
  const { code, stdout } = await relay.ctl('exec', '-it', 'shop', '--', 'sh', '-c', describe)
  const [own, program] = stdout.split('---\n')
  expect(code).toBe(9)
  expect(own).toContain(`SHOP_TOKEN=${SECRET}`)
  expect(own).toBe(program)
  expect((await host.ctl('audit', 'list')).stdout).toContain('the running instance of shop failed with exit code 9')
})

test.concurrent("exec and jobs run take a deployer's key for its own app only, and each order once", async ({
  expect,
}) => {
  const ctl = (...args: string[]) => relay.ctl('--key', deployerKey, ...args)
  const refused = { code: 5, stdout: '', stderr: expect.stringContaining('may not deploy admin') }
  expect(await ctl('exec', 'admin', '--', 'cat', 'name')).toMatchObject(refused)
  expect(await ctl('jobs', 'run', 'admin', 'report')).toMatchObject(refused)

  const file = join(box.dir, 'saved.job')
  expectExit(await ctl('jobs', 'run', 'shop', 'report', '--sign', file), 0)
  expect(await ctl('jobs', 'run', '--approve', file)).toMatchObject({ code: 0, stdout: '[redacted]\n' })
  expect(await ctl('jobs', 'run', '--approve', file)).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('replayed'),
  })
  expect(readFileSync(join(host.dir, 'data/shop/reports'), 'utf8')).toBe(`${SECRET}\n`)
  expect((await host.ctl('audit', 'list')).stdout).toContain('job report of shop succeeded')
})

test.concurrent('rejects unauthorized, expired, replayed and stolen run requests', async ({ expect }) => {
  const { fleet: id } = await host.json('info')
  const file = join(box.dir, 'saved.run')
  const touch = ['sh', '-c', 'echo ran >> "$FLEET_DATA/replays"']
  expectExit(await relay.ctl('--key', deployerKey, 'run', 'shop', '--sign', file, '--', ...touch), 0)
  const order = open(RUN_ORDER, id, Buffer.from(readFileSync(file, 'utf8').trim(), 'base64url'))
  const options = { api: `unix:${relay.socket}`, format: 'text', color: false } as const
  const context = createContext(options, { ...process, env: {} } as never, new AbortController().signal)
  const send = (key: KeyPair, signed = order) => runSession(context, key, signed, false)

  const stranger = generateKeyPair()
  await expect(send(stranger)).rejects.toThrow('key did not sign this run request')
  await expect(send(stranger, sign(RUN_ORDER, id, order.clock, order.body, [stranger]))).rejects.toThrow(
    'may not deploy shop',
  )
  const admin = { ...order.body, app: 'admin', image: (await host.json('status', 'admin')).apps[0].target.digest }
  await expect(send(fleet.key, sign(RUN_ORDER, id, order.clock, admin, [fleet.key]))).rejects.toThrow(
    'may not deploy admin',
  )
  await expect(send(fleet.key, sign(EXEC_ORDER, id, order.clock, order.body, [fleet.key]))).rejects.toThrow(
    'fleetd/run/1',
  )
  const expired = { ...order.body, notAfter: order.clock }
  await expect(send(fleet.key, sign(RUN_ORDER, id, order.clock, expired, [fleet.key]))).rejects.toThrow('expired')

  expectExit(await relay.ctl('--key', deployerKey, 'run', '--approve', file), 0)
  await expect(send(fleet.key)).rejects.toThrow('cannot be replayed')
  expect(readFileSync(join(host.dir, 'data/shop/replays'), 'utf8')).toBe('ran\n')
})

test('killing the daemon stops a "fleetctl run" command, and a used request is rejected after a restart', async ({
  expect,
}) => {
  const child = start('sh', '-c', 'echo $$; exec sleep 3600')
  const [closed, errors] = [once(child, 'close'), text(child.stderr)]
  const pid = Number((await once(child.stdout, 'data'))[0])
  host.kill('SIGKILL')
  await expect.poll(() => isRunning(pid), POLL).toBe(false)
  expect(await closed).toEqual([8, null])
  expect(await errors).toContain('the connection to the host was lost')

  host = await host.restart()
  await expect.poll(() => readdirSync(join(host.dir, 'layers/shop/tasks')), POLL).toEqual([])
  const again = await host.ctl('--key', deployerKey, 'run', '--approve', join(box.dir, 'saved.run'))
  expect(again).toMatchObject({ code: 5, stderr: expect.stringContaining('cannot be replayed') })
})

test("fleetctl run requires an operator's consent in a protected group", async ({ expect }) => {
  const file = join(box.dir, 'protected.yaml')
  async function applyPolicy(groups: object): Promise<void> {
    writeFileSync(file, stringify({ ...parse((await host.ctl('policy', 'show', '--yaml')).stdout), groups }))
    expectExit(await host.ctl('policy', 'apply', file), 0)
  }
  const run = () => host.ctl('run', 'shop', '--', 'true')
  const refused = { code: 5, stderr: expect.stringContaining('must first run: fleetctl node consent n1') }
  await applyPolicy({ web: { protected: true } })
  expect(await run()).toMatchObject(refused)
  expect(await host.ctl('exec', 'shop', '--', 'true')).toMatchObject(refused)
  expect(await host.ctl('jobs', 'run', 'shop', 'report')).toMatchObject(refused)
  expectExit(await host.ctl('node', 'consent', 'n1', '--ttl', '1h'), 0)
  expectExit(await run(), 0)

  const healthy = gate(box, 'admin')
  const checks = [{ exec: `touch "$FLEET_DATA/checked"; ${healthy.isOpen}`, interval: '200ms', timeout: '20s' }]
  const admin = { name: 'admin', group: 'web', run: { command: 'exec sleep 3600', checks } }
  const deployed = deploy(host, join(box.dir, 'admin'), admin)
  await expect.poll(() => existsSync(join(host.dir, 'data/admin/checked')), POLL).toBe(true)
  expect(await run()).toMatchObject(refused)
  healthy.open()
  expectExit(await deployed, 0)
  await applyPolicy({})
})

test('a command requires a second operator when the signature threshold is two', async ({ expect }) => {
  const second = generateKeyPair()
  const [secondKey, policy, file] = ['second.key', 'policy', 'two.run'].map(name => join(box.dir, name)) as [
    string,
    string,
    string,
  ]
  writeFileSync(secondKey, formatKeyFile(second), { mode: 0o600 })
  const current = parse((await host.ctl('policy', 'show', '--yaml')).stdout)
  const next = { ...current, threshold: 2, operators: [...current.operators, second.publicKey] }
  writeFileSync(`${policy}.yaml`, stringify(next))
  expectExit(await host.ctl('policy', 'apply', `${policy}.yaml`, '--sign', policy), 0)
  expectExit(await host.ctl('--key', secondKey, 'policy', 'approve', policy), 0)

  const alone = await host.ctl('run', 'shop', '--', 'cat', 'name')
  expect(alone).toMatchObject({
    code: 5,
    stdout: '',
    stderr: expect.stringContaining("1 of the 2 operators' signatures"),
  })
  expect((await host.ctl('run', 'shop', '--sign', file, '--', 'cat', 'name')).stdout).toContain('1 of 2 signatures')
  const approved = await host.ctl('--key', secondKey, 'run', '--approve', file)
  expect(approved).toMatchObject({ code: 0, stdout: 'shop', stderr: expect.stringContaining('["cat","name"]') })

  expect(await host.ctl('jobs', 'run', 'shop', 'report')).toMatchObject({ code: 5, stdout: '' })
  expectExit(await host.ctl('exec', 'shop', '--sign', `${file}.exec`, '--', 'cat', 'name'), 0)
  expectExit(await host.ctl('--key', secondKey, 'run', '--approve', `${file}.exec`), 2)
  expect(await host.ctl('--key', secondKey, 'exec', '--approve', `${file}.exec`)).toMatchObject({
    code: 0,
    stdout: 'shop',
  })
})
