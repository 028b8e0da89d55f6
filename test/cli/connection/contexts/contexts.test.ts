import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { localAddress } from '../../../../cli/connection/contexts/select.ts'
import { createContext, type GlobalOptions } from '../../../../cli/context.ts'
import { standInWorld, type World } from '../ssh/stand-in.ts'

const FINGERPRINT = 'ab'.repeat(32)
let world: World
let file: string
const ctl = (line: string, env?: NodeJS.ProcessEnv) => world.ctl(line.split(' '), env)

beforeEach(async () => {
  world = standInWorld()
  file = join(world.dir, '.config/fleetctl/contexts.json')
  const token = join(world.dir, 'token')
  writeFileSync(token, '')
  for (const line of [
    'context add lab --api ssh://down --key lab.key',
    `context add prod --api ssh://prod --key /p.key --api-token-file ${token} --api-fingerprint ${FINGERPRINT}`,
    'context use prod',
  ])
    expect(await ctl(line)).toMatchObject({ code: 0 })
})
afterEach(() => world.close())

function chosen(options: Partial<GlobalOptions>, env: NodeJS.ProcessEnv) {
  const terminal = { stdout: process.stdout, stderr: process.stderr, stdin: {} as NodeJS.ReadStream }
  const { selection, keyFile } = createContext(
    { format: 'text', color: false, ...options },
    { ...terminal, env: { HOME: world.dir, ...env } },
    new AbortController().signal,
  )
  return { ...selection.endpoint, keyFile }
}

const TOKEN = expect.stringMatching(/token$/)
const DEFAULT_KEY = expect.stringContaining('operator.key')

test.each([
  [{}, {}, { address: 'ssh://prod', keyFile: '/p.key', tokenFile: TOKEN, fingerprint: FINGERPRINT }],
  [{}, { FLEETCTL_CONTEXT: 'lab' }, { address: 'ssh://down', keyFile: resolve('lab.key') }],
  [{ context: 'lab' }, { FLEETCTL_CONTEXT: 'prod' }, { address: 'ssh://down' }],
  [{ context: 'local' }, {}, { address: localAddress({}), keyFile: DEFAULT_KEY }],
  [{}, { FLEETD_DATA_DIR: '/d' }, { address: 'unix:/d/fleetd.sock', keyFile: DEFAULT_KEY }],
  [{}, { FLEETCTL_API: 'unix:/a' }, { address: 'unix:/a', keyFile: DEFAULT_KEY, tokenFile: undefined }],
  [{ api: 'unix:/a', context: 'prod' }, {}, { address: 'unix:/a', keyFile: '/p.key', tokenFile: undefined }],
  [
    { context: 'lab' },
    { FLEETCTL_API: 'https://a:1', FLEETCTL_API_TOKEN_FILE: '/a.token' },
    { address: 'ssh://down', tokenFile: undefined },
  ],
  [{ context: 'lab' }, { FLEETCTL_API_TOKEN_FILE: '/a.token' }, { tokenFile: '/a.token' }],
  [
    { context: 'local' },
    { FLEETCTL_API: 'unix:/a', FLEETCTL_CONTEXT: 'prod', FLEETD_DATA_DIR: '/d' },
    { address: 'unix:/d/fleetd.sock' },
  ],
  [{}, { FLEETCTL_KEY: '/e.key' }, { keyFile: '/e.key' }],
  [{ key: '/f.key' }, {}, { keyFile: '/f.key' }],
])('selects the daemon and key from the flags %j and environment %j', (options, env, expected) => {
  expect(chosen(options, env)).toMatchObject(expected)
})

test('stores and removes contexts in a private file', async () => {
  expect((await ctl('context list')).stdout).toMatch(/^local +- .*\nlab +- +ssh:\/\/down .*\nprod +yes /m)
  expect(statSync(file).mode & 0o777).toBe(0o600)
  await ctl('context rm prod')
  expect(JSON.parse((await ctl('context list --format json')).stdout).contexts).toMatchObject([
    { name: 'local', current: true },
    { name: 'lab', current: false },
  ])
})

test.each([
  ['context use constructor', 'there is no context "constructor"; choose one of: local, lab, prod'],
  ['members --context nope', 'there is no context "nope"'],
  ['context add lab --api ssh://other', 'already exists'],
  ['context add new', 'needs an address'],
  ['context add new --api ssh://-v', 'not an SSH address'],
  ['context add a/b --api ssh://other', 'not a context name'],
  ['context add new --api ssh://other --api-token-file /missing', '--api-token-file'],
  ['context rm local', 'built in'],
  ['shutdown', 'pass --context prod for that host, or --context local'],
  ['tags --set role=db', 'pass --context prod for that host'],
  ['tags --delete role', 'pass --context prod for that host'],
  ['tags', 'ssh to prod failed'],
  ['leave', 'pass --context prod for that host, or --context local'],
])('"%s" fails and leaves the contexts file unchanged', async (line, message) => {
  const before = readFileSync(file, 'utf8')
  expect((await ctl(line)).stderr).toContain(message)
  expect(readFileSync(file, 'utf8')).toBe(before)
})

test('context use works when FLEETCTL_CONTEXT names a missing context', async () => {
  expect(await ctl('context use lab', { FLEETCTL_CONTEXT: 'gone' })).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('FLEETCTL_CONTEXT is set'),
  })
})

test('accepts a contexts file with a BOM, and reports an invalid contexts file unless --api is given', async () => {
  writeFileSync(file, `\uFEFF${readFileSync(file, 'utf8')}`)
  expect(chosen({}, {}).keyFile).toBe('/p.key')
  writeFileSync(file, '{"contexts":{"a":{}}}')
  expect((await ctl('members --context a')).stderr).toContain(`${file}: context a has no "api"`)
  expect(chosen({ api: 'unix:/a' }, {}).address).toBe('unix:/a')
})
