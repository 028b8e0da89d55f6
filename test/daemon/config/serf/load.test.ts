import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { withSerfTokenFile } from '../../../../daemon/app/serf-token.ts'
import { agentHelp } from '../../../../daemon/config/serf/help.ts'
import { type AgentConfig, loadAgentConfig } from '../../../../daemon/config/serf/index.ts'
import { lacks } from '../../../support/needs.ts'

const dir = mkdtempSync(join(tmpdir(), 'fleetd-serf-config-'))
afterAll(() => rmSync(dir, { recursive: true }))

function file(name: string, content: string | Buffer | object): string {
  const path = join(dir, name)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content))
  return path
}
const load = async (...argv: string[]): Promise<AgentConfig> => (await loadAgentConfig(argv, {}, '0'))!
const loadJson = (content: string | Buffer | object): Promise<AgentConfig> =>
  load('-config-file', file('serf.json', content))
async function refusal(loading: Promise<unknown>): Promise<string> {
  const error = await loading.catch((error: unknown) => error)
  expect(error).toMatchObject({ code: 'bad-input' })
  return (error as Error).message.replaceAll(`${dir}/`, '')
}

const SECRET = 'c2VjcmV0c2VjcmV0c2VjcmV0'
const TAGS_FILE = file('tags', { rack: '4' })
const sets = (config: object): object => ({ config })

/** Columns: Serf key, value, equivalent flag, and the expected config or part of the expected notice. */
const TABLE: readonly (readonly [string, unknown, string | undefined, object | string])[] = [
  ['node_name', 'web-1', '-node=web-1', sets({ name: 'web-1' })],
  ['role', 'lb', '-role=lb', sets({ tag: { role: 'lb' } })],
  ['tags', { dc: 'a=b' }, '-tag=dc=a=b', sets({ tag: { dc: 'a=b' } })],
  ['tags_file', TAGS_FILE, `-tags-file=${TAGS_FILE}`, sets({ tag: { rack: '4' } })],
  ['bind', '10.0.0.1', '-bind=10.0.0.1', sets({ listen: ['10.0.0.1:7946'] })],
  ['advertise', '[fd00::1]', '-advertise=[fd00::1]', sets({ advertise: ['[fd00::1]:7946'] })],
  ['interface', 'eth1', '-iface=eth1', sets({ interface: ['eth1'] })],
  ['discover', 'web', '-discover=web', sets({ mdns: true })],
  ['start_join', ['a.example'], '-join=a.example', sets({ join: ['a.example:7946'] })],
  ['retry_join', ['b/10.0.0.2:1'], '-retry-join=b/10.0.0.2:1', sets({ join: ['10.0.0.2:1'] })],
  ['profile', 'wan', '-profile=wan', sets({ profile: 'wan' })],
  ['event_handlers', ['user=x'], '-event-handler=user=x', sets({ eventHandler: [{ script: 'x' }] })],
  ['log_level', 'ERR', '-log-level=ERR', sets({ logLevel: 'error' })],
  ['rpc_addr', '127.0.0.1:7400', '-rpc-addr=127.0.0.1:7400', sets({ serfRpc: '127.0.0.1:7400' })],
  ['rpc_auth', SECRET, undefined, sets({ serfRpcAuth: SECRET })],
  ['reconnect_timeout', '2h', undefined, sets({ reapAfter: 7_200_000 })],
  ['leave_on_terminate', true, undefined, { leavesOn: { SIGINT: true, SIGTERM: true } }],
  ['skip_leave_on_interrupt', true, undefined, { leavesOn: { SIGINT: false, SIGTERM: false } }],
  ['encrypt_key', SECRET, `-encrypt=${SECRET}`, 'always encrypted'],
  ['keyring_file', 'ring', '-keyring-file=ring', 'always encrypted'],
  ['protocol', 4, '-protocol=4', 'gossip protocol'],
  ['snapshot_path', 'snap', '-snapshot=snap', '--data-dir'],
  ['rejoin_after_leave', true, '-rejoin', 'rejoins'],
  ['replay_on_join', true, '-replay', { replays: true }],
  ['retry_interval', '5s', '-retry-interval=5s', 'retries'],
  ['retry_max_attempts', 3, '-retry-max=3', 'retries'],
  ['reconnect_interval', '5s', undefined, 'redials'],
  ['tombstone_timeout', '1h', undefined, '--reap-after'],
  ['broadcast_timeout', '5s', '-broadcast-timeout=5s', 'broadcast queue'],
  ['enable_compression', false, '-disable-compression', 'compression'],
  ['disable_coordinates', true, undefined, 'always on'],
  ['disable_name_resolution', true, undefined, 'duplicate name'],
  ['query_size_limit', 2048, undefined, 'fixed'],
  ['query_response_size_limit', 2048, undefined, 'fixed'],
  ['user_event_size_limit', 2048, undefined, 'fixed'],
  ['enable_syslog', true, '-syslog', 'journal'],
  ['syslog_facility', 'LOCAL1', undefined, 'journal'],
  ['statsd_addr', '127.0.0.1:8125', undefined, '/metrics'],
  ['statsite_addr', '127.0.0.1:8125', undefined, '/metrics'],
  ['mdns', { interface: 'eth0' }, '-mdns-iface=eth0', 'mDNS'],
  ['mdns', { disable_ipv4: true }, '-mdns-disable-ipv4', 'mDNS'],
  ['mdns', { disable_ipv6: true }, '-mdns-disable-ipv6', 'mDNS'],
]

describe("Serf's keys and flags", () => {
  test.each(TABLE)('applies the Serf setting %s or explains why it is ignored', async (key, value, flag, outcome) => {
    const plain = await load()
    for (const loaded of [await loadJson({ [key]: value }), ...(flag === undefined ? [] : [await load(flag)])]) {
      if (typeof outcome === 'string') {
        expect(loaded).toEqual({ ...plain, notices: [expect.stringMatching(/^.+ is ignored: .+$/)] })
        expect(loaded.notices[0]).toContain(outcome)
      } else {
        expect(loaded).toMatchObject(outcome)
        expect(plain).not.toMatchObject(outcome)
      }
      expect(loaded.notices.join()).not.toContain(SECRET)
    }
    expect(agentHelp()).toContain(key)
  })

  test('the test table covers every flag and config key of the installed serf binary', ({ skip }) => {
    skip(lacks('serf'))
    const { stdout, stderr } = spawnSync('serf', ['agent', '-h'], { encoding: 'utf8' })
    const flags = (stdout + stderr).match(/(?<=^ {2})-[a-z-]+/gm)!
    expect(flags.length).toBeGreaterThan(20)
    const known = ['-config-file', '-config-dir', ...TABLE.map(([, , flag]) => flag?.split('=')[0])]
    expect(flags.filter(flag => !known.includes(flag))).toEqual([])
    // Extract Serf's config keys from the `mapstructure` struct tags that are embedded in its Go binary.
    const tags = spawnSync('sh', ['-c', `LC_ALL=C grep -ao 'mapstructure:"[a-z_]*"' "$(command -v serf)"`])
    const keys = String(tags.stdout).match(/(?<=")[a-z_]+(?=")/g)!
    expect(keys.length).toBeGreaterThan(30)
    expect(keys.filter(key => !TABLE.some(([name]) => name === key))).toEqual([])
  })

  test("uses Serf's defaults", async () => {
    expect(await load()).toMatchObject({
      config: { serfRpc: '127.0.0.1:7373', mdns: false },
      leavesOn: { SIGINT: true, SIGTERM: false },
      notices: [],
    })
  })

  test.each([
    [['-bind', ':8000', '-join', 'a'], { listen: ['0.0.0.0:8000'], join: ['a:8000'] }],
    [['--bind', '[::1]:8000', '--join=fd00::2'], { listen: ['[::1]:8000'], join: ['[fd00::2]:8000'] }],
    [['-bind', 'localhost:8000'], { listen: ['127.0.0.1:8000'] }],
    [['-bind', '10.0.0.1', '-iface', 'eth0'], { listen: ['10.0.0.1:7946'], interface: [] }],
    [['-node', 'a', '-rejoin', '-syslog=false', '-node', 'b'], { name: 'b' }],
    [['-discover', 'a', '-discover='], { mdns: false }],
    [['-tag', 'a=--', '-event-handler', 'x', '-event-handler', 'x'], { eventHandler: [{ script: 'x' }] }],
    [['-node', 'a', '-join', 'b', '--', '--name', 'c', '--join', 'd:1'], { name: 'c', join: ['d:1'] }],
  ])('parses the Serf arguments %j', async (argv, config) => {
    expect((await load(...argv)).config).toMatchObject(config)
  })

  test('accepts --check-config before or after the "--" separator', async () => {
    for (const argv of [['--check-config'], ['-check-config'], ['--', '--check-config']])
      expect((await load(...argv)).checkOnly).toBe(true)
  })
})

test('files, directories and flags are merged as in Serf', async () => {
  const first = file('first.conf', { role: 'lb', profile: 'wan', leave_on_terminate: true, event_handlers: ['a'] })
  file('d/10.json', { Node_Name: 'ten', tags: { a: '1', b: '1', role: 'x' }, event_handlers: ['b'] })
  file('d/9.json', { node_name: 'nine', profile: '', role: null, leave_on_terminate: false, tags: { b: 2, c: '2' } })
  file('d/skipped.json.bak', 'not JSON')
  file('d/skipped.json/below.json', 'not JSON')
  const flags = ['-tag', 'c=3', '-event-handler', 'c']
  const { config, leavesOn } = await load(...flags, '-config-file', first, '-config-dir', join(dir, 'd'))
  expect(config).toMatchObject({ name: 'nine', profile: 'wan' })
  expect(config.tag).toEqual({ a: '1', b: '2', c: '3', role: 'lb' })
  expect(config.eventHandler.map(({ text }) => text)).toEqual(['a', 'b', 'c'])
  expect(leavesOn.SIGTERM).toBe(true)
})

describe('Serf config file parsing', () => {
  const clean = JSON.stringify({ tags: { site: 'Zürich' }, event_handlers: ['./é.sh'], protocol: 5 }, null, 2)
  const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')

  test.each([
    ['CRLF', clean.replaceAll('\n', '\r\n')],
    ['a BOM', `\ufeff${clean}`],
    ['tabs', clean.replaceAll('  ', '\t')],
    ['UTF-16LE', utf16(`\ufeff${clean}`)],
    ['UTF-16BE', utf16(`\ufeff${clean}`).swap16()],
    ['UTF-16 without a BOM', utf16(clean)],
  ])('parses a config file saved with %s', async (_, content) => {
    const loaded = await loadJson(content)
    expect(loaded.config.tag).toEqual({ site: 'Zürich' })
    expect(loaded).toEqual(await loadJson(clean))
  })

  test.each([
    [Buffer.from(clean, 'latin1'), '3: the file is not UTF-8'],
    [' \n', '1: the file is empty'],
    ['[]', '1: expected a JSON object'],
    [`{\n"rpc_auth": "${SECRET}",\n}`, '2: JSON does not allow a comma before'],
    [`{\n// ${SECRET}\n}`, '2: JSON has no comments'],
    [`{"rpc_auth": '${SECRET}'}`, '1: JSON needs straight double quotes'],
    [`{"rpc_auth": “${SECRET}”}`, '1: JSON needs straight double quotes'],
    [`{"rpc_auth": ${SECRET}}`, '1: expected a string in double quotes'],
    [`{"rpc_auth": "${SECRET}\n}`, '1: a string has no closing quote'],
    [`{"rpc_auth": "${SECRET}\t"}`, '1: in a string, write a tab as'],
    [`{"rpc_auth":\u00a0"${SECRET}"}`, '1: found an invisible character'],
    [`{"rpc_auth": "${SECRET}"\n"role": "a"}`, '1: a comma or a colon is missing'],
    [`{\n"rpc_auth": "${SECRET}"\n`, '2: invalid JSON'],
    [`{"rpc_auth": ["${SECRET}"]}`, '1: rpc_auth: expected a string, found a list'],
    [`{"rpc_auth": "${SECRET} "}`, '1: rpc_auth: expected at most 512 bytes'],
    [`{"start_join": ["${SECRET} x:y"]}`, '1: start_join: '],
    ['{"tags": {"v": 1.10}}', '1: tags: "v": expected a string in quotes'],
  ])('rejects an invalid file with its line and cause, without leaking secrets: case %#', async (content, cause) => {
    const message = await refusal(loadJson(content))
    expect(message).toContain(`serf.json:${cause}`)
    expect(message).not.toContain(SECRET.slice(0, 8))
  })
})

test('reports all errors in flags and files at once', async () => {
  file('bad/a.json', '{\n"node_nme": "a",\n"profile": "fast",\n"start_join": "a",\n"event_handlers": ["usr=x"]\n}')
  file('bad/b.json', '{\n# one\n"a": [1,]}')
  const flags = ['-nod', 'a', '-init', '-encrypt=', SECRET, `-encrypt ${SECRET}`, '-tag', 'x', '-retry-max=x']
  const paths = ['-config-dir', join(dir, 'bad'), '-config-file', join(dir, 'absent')]
  const message = await refusal(load(...flags, ...paths, '-tag=a=b', `-tags-file=${TAGS_FILE}`, '-bind'))
  expect(message).not.toContain(SECRET)
  expect(message.split('\n')).toEqual(
    [
      'has 15 problems',
      'unknown flag "-nod"; did you mean -node?',
      'fleetd agent ... -- --init',
      'unexpected argument after -encrypt',
      'write -flag=value',
      '-tag: expected key=value',
      '-retry-max: expected a whole number',
      '-bind: expected a value',
      'a.json:2: unknown key "node_nme"; did you mean node_name?',
      'a.json:4: start_join: expected a list of strings, found a string',
      'b.json:2: JSON has no comments',
      'b.json:3: JSON does not allow a comma',
      'cannot read absent',
      'a.json:3: profile: ',
      '-tags-file: cannot be combined with -tag',
      'a.json:5: event_handlers: ',
    ].map(part => expect.stringContaining(part)),
  )
})

test('requires rpc_auth for a non-loopback RPC address, and stores the token in a private file', async () => {
  expect(await refusal(loadJson({ rpc_addr: ':7373' }))).toContain('can be reached from other hosts')
  const { config } = await loadJson({ rpc_addr: ':7373', rpc_auth: SECRET })
  const running = await withSerfTokenFile(config, { path: dir })
  expect(JSON.stringify(running)).not.toContain(SECRET)
  expect(readFileSync(running.serfRpcAuthFile!, 'utf8')).toBe(SECRET)
  expect(statSync(running.serfRpcAuthFile!).mode & 0o777).toBe(0o600)
})
