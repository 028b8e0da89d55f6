import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { assertStartable } from '../../../daemon/app/check-config.ts'
import { type Config, loadConfig } from '../../../daemon/config/index.ts'
import {
  createFleetGenesis,
  formatToken,
  generateKeyPair,
  INVITE,
  millis,
  type NodeId,
  nodeIdOf,
  sign,
} from '../../../protocol/index.ts'

const dir = mkdtempSync(join(tmpdir(), 'fleetd-input-'))
afterAll(() => rmSync(dir, { recursive: true }))

function file(name: string, content: string | Buffer, mode = 0o600): string {
  writeFileSync(join(dir, name), content, { mode })
  return join(dir, name)
}
const load = async (argv: string[], env = {}): Promise<Config> => (await loadConfig(argv, env, '0'))!.config
const read = (yaml: string | Buffer): Promise<Config> => load(['--config', file('f.yaml', yaml)])
const problemsOf = (work: Promise<unknown>): Promise<string[]> =>
  work.then(
    () => [],
    (error: Error) => error.message.replaceAll(`${dir}/`, '').split('\n'),
  )

test.each([
  ['join', 'seed', ['seed:7946']],
  ['join', 'fd00::1', ['[fd00::1]:7946']],
  ['join', '\ufeff fleet1.abc\r', ['fleet1.abc']],
  ['listen', ':7946', ['0.0.0.0:7946', '[::]:7946']],
  ['listen', '7000', ['0.0.0.0:7000', '[::]:7000']],
  ['listen', '127.0.0.1', ['127.0.0.1:7946']],
  ['web', ':8000', '127.0.0.1:8000'],
  ['oci', '5000', '127.0.0.1:5000'],
  ['serf-rpc', '127.0.0.1', '127.0.0.1:7373'],
  ['log-level', 'INFO', 'info'],
  ['log-level', 'Warning', 'warn'],
  ['log-format', 'JSON', 'json'],
  ['reap-after', '1h30m', 5_400_000],
  ['upload-limit', '4M', 4 * 2 ** 20],
  ['quota', '10G', { bytes: 10 * 2 ** 30 }],
  ['quota', '1000000', { bytes: 1e6 }],
  ['zone-budget', '1G/1h30m', { bytes: 2 ** 30, window: 5_400_000 }],
  ['zone', '010', '010'],
])('parses --%s %j identically as a flag, an environment variable and a config key', async (flag, text, value) => {
  const key = flag.replace(/-(.)/, (_, letter: string) => letter.toUpperCase())
  const variable = `FLEETD_${flag.replace('-', '_').toUpperCase()}`
  for (const config of [
    await load([`--${flag}`, text]),
    await load([], { [variable]: text }),
    await read(`${key}: ${text}\n`),
  ])
    expect(config).toHaveProperty(key, value)
})

test('defaults the advertised port to the listen port', async () => {
  expect((await load(['--listen', ':7000', '--advertise', 'gw.example'])).advertise).toEqual(['gw.example:7000'])
  await expect(load(['--listen', ':0', '--advertise', 'gw.example'])).rejects.toThrow('advertise needs HOST:PORT')
})

test('requires a token for an API address such as ":7981", which binds all interfaces', async () => {
  await expect(load(['--api', ':7981'])).rejects.toThrow('0.0.0.0:7981 can be reached from other hosts')
})

const CLEAN = `tag: { rack: 1, city: Zürich }
mdns: no
promises:
services: { web: { port: &port 8080 }, admin: { port: "81" } }
layers:
  app:
    driver: process
    command: node server.js
    env: { PORT: *port, V: 1.10, ID: 010, ON: true }
    checks: { tcp: 8080 }
  job:
    driver: process
    command: [sleep, 1.50]
    env: [A=b=c]
`

test.each([
  ['UTF-8', CLEAN],
  ['CRLF', CLEAN.replaceAll('\n', '\r\n')],
  ['a byte order mark', `\ufeff${CLEAN}`],
  ['UTF-16', Buffer.from(`\ufeff${CLEAN}`, 'utf16le')],
  ['big-endian UTF-16 without a mark', Buffer.from(CLEAN, 'utf16le').swap16()],
  ['Latin-1 in a comment', Buffer.concat([Buffer.from('# café\n', 'latin1'), Buffer.from(CLEAN)])],
])('preserves string values in a config file saved with %s', async (_, content) => {
  expect(await read(content)).toMatchObject({
    tag: { rack: '1', city: 'Zürich' },
    mdns: false,
    services: { web: { port: 8080 }, admin: { port: 81 } },
    layers: {
      app: {
        command: 'node server.js',
        env: { PORT: '8080', V: '1.10', ID: '010', ON: 'true' },
        checks: [{ tcp: '127.0.0.1:8080' }],
      },
      job: { command: ['sleep', '1.50'], env: { A: 'b=c' } },
    },
  })
})

test.each([
  ['tag:\n\track: 1', 'f.yaml:2: not valid YAML: indent with spaces, not tabs'],
  [Buffer.from(CLEAN, 'latin1'), 'f.yaml:1: the file is not UTF-8'],
  ['zone: Zürich', 'ü (U+00FC) is not an ASCII character'],
  ['tag:\n\u00a0\u00a0rack: 1', 'replace the no-break space'],
  ['quota: 1,5G', 'without a comma'],
  ['uploadLimit: 10Mbit', 'bytes, not bits'],
  ['join: ::1:7946', 'in brackets, such as [::1]:7946'],
])('rejects the config %j and explains why', async (content, cause) => {
  expect(await problemsOf(read(content))).toEqual([expect.stringContaining(cause)])
})

test('reports all invalid settings at once, in line order', async () => {
  expect(await problemsOf(read('nmae: a\nhandlerTimeout: 30\nzoen: b\nmdns: maybe\n'))).toEqual([
    expect.stringMatching(/^f.yaml:1: unknown setting "nmae"/),
    'f.yaml:2: handlerTimeout: expected a length of time with its unit, such as 30s, found "30"',
    expect.stringMatching(/^f.yaml:3: unknown setting "zoen"/),
    'f.yaml:4: mdns: expected true or false, found "maybe"',
  ])
})

test('accepts `metered` only for an intermittent host', async () => {
  expect(await problemsOf(read('metered: true'))).toEqual([expect.stringContaining('add --class intermittent')])
  expect(await read('metered: true\nclass: intermittent')).toMatchObject({ metered: true })
})

test('reports all conflicting settings at once', async () => {
  expect(await problemsOf(read('api: 0.0.0.0:1\nservices: { web: { port: 80, layer: gone } }'))).toHaveLength(2)
})

test.each([
  ['serfRpc: 0.0.0.0:7373\nserfRpcAuth: secret', 'unknown setting "serfRpcAuth"'],
  ['releaseUsers:\n#  - shop', 'releaseUsers: expected a list, found an empty value'],
])('rejects the insecure config %j', async (yaml, cause) => {
  expect(await problemsOf(read(yaml))).toEqual([expect.stringContaining(cause)])
})

describe('--check-config', () => {
  const listenUnless = (flags: string[]) => (flags.includes('--listen') ? [] : ['--listen', '127.0.0.1:7946'])
  const check = (...flags: string[]): Promise<string[]> =>
    problemsOf(load(['--data-dir', join(dir, 'data'), ...listenUnless(flags), ...flags]).then(assertStartable))
  const api = ['--api', '127.0.0.1:7981', '--api-token-file']
  const token = file('good.token', Buffer.from(`\ufeff${'a'.repeat(32)}\r\n`, 'utf16le'))
  const junk = file('junk.pem', 'junk')

  test('accepts a valid token file, and ignores an invalid token file that the daemon would not read', async () => {
    expect(await check(...api, token)).toEqual([])
    expect(await check('--api-token-file', junk)).toEqual([])
  })

  test.each([
    ['cannot read the file', [...api, join(dir, 'missing.token')]],
    ['16 to 512 letters', [...api, junk]],
    ['chmod 600', ['--serf-rpc', '127.0.0.1', '--serf-rpc-auth-file', file('open.token', 'x', 0o640)]],
    ["cannot read the API's certificate", [...api, token, '--api-cert-file', junk, '--api-key-file', junk]],
    ['not a key file', ['--init', '--operator-key', junk]],
    ['the invite token is damaged', ['--join', 'fleet1.abc']],
    ['listen and web both use port 7946', ['--web', '7946']],
    ['is not a socket', ['--api', `unix:${junk}`]],
    ['cannot listen on', ['--listen', '[2001:db8::1]:7946', '--listen', '[2001:db8::2]:7946']],
    ['remove or shorten some tags', Array.from({ length: 15 }, (_, at) => `--tag=t${at}=${'x'.repeat(509)}`)],
    ['bytes long', ['--api', `unix:/${'a'.repeat(200)}`]],
  ])('reports the startup error "%s"', async (cause, flags) => {
    expect(await check(...flags)).toEqual([expect.stringContaining(cause)])
  })

  test('reports a network interface that does not exist', async () => {
    const config = await load(['--data-dir', dir, '--interface', 'missing0'])
    await expect(assertStartable({ ...config, listen: ['127.0.0.1:0'] })).rejects.toThrow('missing0')
  })

  test('refuses labels that the invite forbids', async () => {
    const [operator, now] = [generateKeyPair(), millis(Date.now())]
    const genesis = createFleetGenesis(operator, nodeIdOf(operator.publicKey), now)
    const invite = sign(INVITE, genesis.fleet, now, { ...genesis.invite.body, group: 'web' }, [operator])
    const join = ['--join', formatToken({ ...genesis, invite })]
    expect(await check(...join, '--group', 'web')).toEqual([])
    expect(await check(...join, '--group', 'db')).toEqual([expect.stringContaining('web')])
  })

  test('rejects an expired invite unless the host has already joined', async () => {
    const node = '12D3KooWCFt4uGyqM1ZXJFDrnvMaX5cZ7gZADXNUiDvPR4WpvGLT' as NodeId
    const invite = formatToken({ ...createFleetGenesis(generateKeyPair(), node, millis(1)), bootstrap: [] })
    expect(await check('--join', invite)).toEqual([expect.stringContaining('the invite expired')])
    mkdirSync(join(dir, 'data/state'), { recursive: true })
    file('data/state/fleet', '')
    expect(await check('--join', invite)).toEqual([])
  })
})

test('accepts a driver name in any case', async () => {
  const { layers } = await read('layers: {web: {driver: Process, command: [sleep, 10]}}')
  expect(layers.web).toMatchObject({ driver: 'process', command: ['sleep', '10'] })
})
