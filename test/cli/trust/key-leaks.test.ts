import { generateKeyPairSync, randomBytes } from 'node:crypto'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { formatKeyFile, generateKeyPair } from '../../../protocol/index.ts'
import { type Bench, bench } from '../support.ts'

const key = generateKeyPair()
const content = formatKeyFile(key)
const seed = Buffer.from(key.seed).toString('base64url')
const pem = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
const pemBody = pem.split('\n')[1]!
const token = randomBytes(32).toString('hex')
const words = (text: string): string[] => text.trim().split(/\s+/)

let ctl: Bench
beforeAll(async () => {
  ctl = await bench()
  await ctl.claimed()
})
afterAll(() => ctl.close())

test.each([
  ['in the key file format', content],
  ['with CRLF', content.replaceAll('\n', '\r\n')],
  ['with escaped line breaks', content.replaceAll('\n', '\\n')],
  ['in base64', Buffer.from(content).toString('base64').replace(/.{76}/g, '$&\n')],
])('reads a key that is stored in FLEETCTL_KEY %s', async (_, value) => {
  const { stdout } = await ctl.run(['--format', 'json', 'key', 'show'], { env: { FLEETCTL_KEY: value } })
  expect(JSON.parse(stdout)).toEqual({ publicKey: key.publicKey, file: '$FLEETCTL_KEY', encrypted: false })
})

const remote = ['--api', 'https://127.0.0.1:1', 'members']
test.each<[string, string[], NodeJS.ProcessEnv, string]>([
  ['a key that is not an operator', ['invite'], { FLEETCTL_KEY: content }, '$FLEETCTL_KEY is not an operator'],
  ['a PEM key that is not an operator', ['--format', 'json', 'invite'], { FLEETCTL_KEY: pem }, 'is not an operator'],
  ['a truncated key', ['invite'], { FLEETCTL_KEY: content.slice(0, -5) }, 'not a key file'],
  ['a bare seed', ['invite'], { FLEETCTL_KEY: seed }, 'neither the path'],
  ['key new', ['key', 'new'], { FLEETCTL_KEY: content }, 'already contains a key'],
  ['a key as --key', ['--key', content, 'key', 'new'], {}, 'put the key in FLEETCTL_KEY'],
  ['an unquoted key as --key', ['invite', '--key', ...words(content)], {}, 'fleetctl: '],
  ['an unquoted PEM key as --key', ['invite', '--key', ...words(pem)], {}, 'fleetctl: '],
  ['a key as a policy file', ['policy', 'apply', content], {}, '[hidden]'],
  [
    'a private key as a deployer',
    ['policy', 'edit', '--add-deployer', seed, '--apps', 'a', '--groups', 'b'],
    {},
    'public key',
  ],
  ['a token as --api-token-file', ['--api-token-file', token, ...remote], {}, 'may be the token itself'],
  ['a token in FLEETCTL_API_TOKEN_FILE', remote, { FLEETCTL_API_TOKEN_FILE: token }, 'may be the token itself'],
])('the error for %s shows no secret', async (_, args, env, expected) => {
  const { code, stdout, stderr } = await ctl.run(args, { env })
  expect(code).not.toBe(0)
  expect(stderr).toContain(expected)
  for (const secret of [seed, pemBody, token]) expect(stdout + stderr).not.toContain(secret.slice(-20))
})
