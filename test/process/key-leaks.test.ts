import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { formatKeyFile, generateKeyPair } from '../../protocol/index.ts'
import { FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'

const key = generateKeyPair()
const content = formatKeyFile(key)
const seed = Buffer.from(key.seed).toString('base64url')
const token = randomBytes(32).toString('hex')

let box: Sandbox
beforeAll(async () => {
  box = await sandbox()
})
afterAll(() => box.close())

test.each<[string, string[], NodeJS.ProcessEnv]>([
  ['--operator-key', ['--init', '--operator-key', content], {}],
  ['--operator-key', ['--init'], { FLEETD_OPERATOR_KEY: content }],
  ['--api-token-file', ['--api', '127.0.0.1:0'], { FLEETD_API_TOKEN_FILE: token }],
  ['--serf-rpc-auth-file', ['--serf-rpc', '127.0.0.1:0', '--serf-rpc-auth-file', token], {}],
])('if %s is given a secret instead of a file name, fleetd neither prints nor stores the secret', (flag, args, env) => {
  const common = ['--data-dir', join(box.dir, 'data'), '--listen', '127.0.0.1:0', '--no-mdns', '--web', 'off']
  const { status, stdout, stderr } = spawnSync(FLEETD, [...common, '--log-level', 'trace', ...args], {
    cwd: box.dir,
    env: { ...process.env, NODE_OPTIONS: '', ...env },
    encoding: 'utf8',
    timeout: 60_000,
  })
  expect(status).toBeGreaterThan(0)
  expect(stderr).toContain(`${flag} is not the path of a readable file`)
  for (const secret of [seed, token]) expect(stdout + stderr).not.toContain(secret)
  expect(readdirSync(box.dir)).toEqual(['data'])
})
