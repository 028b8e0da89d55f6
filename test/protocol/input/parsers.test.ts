import { expect, test } from 'vitest'
import { duration, oneOf, version } from '../../../cli/input/values.ts'
import { ROUTES } from '../../../protocol/api/routes.ts'
import {
  createFleetGenesis,
  decodeText,
  formatKeyFile,
  formatToken,
  generateKeyPair,
  millis,
  type NodeId,
  parseDuration,
  parseEndpoint,
  parseKeyFile,
  parseSize,
  parseToken,
  parseWindow,
  settings,
} from '../../../protocol/index.ts'

test.each([
  ['500ms', 500],
  ['1.5h', 5_400_000],
  ['1h30m', 5_400_000],
  [' 1h 30m\r', 5_400_000],
  ['90 Minutes', 5_400_000],
  ['1m0.5s', 60_500],
])('parses the duration %j identically in flags and files', (text, ms) => {
  expect([duration(text), settings.duration.parse(text)]).toEqual([ms, ms])
})

test.each([
  ['30', 'with its unit, such as 30s'],
  ['1h30', 'a unit after every number'],
  ['1M', 'M could mean months'],
  ['1,5h', 'without a comma'],
])('rejects the duration %j with a specific error', (text, cause) => {
  expect(() => duration(text)).toThrow(cause)
  expect(() => settings.duration.parse(text)).toThrow(cause)
})

test.each(['', 'h', '-1s', '1s!', '1e3s', '1 month', `${'9'.repeat(20)}d`])(
  'returns undefined for the invalid duration %j',
  text => {
    expect(parseDuration(text)).toBeUndefined()
  },
)

test('a maintenance window accepts a duration with several units, such as 1h30m', () => {
  expect(parseWindow('0 2 * * */1h30m/Europe/Berlin').duration).toBe(5_400_000)
})

test.each([
  ['4M', 4 * 2 ** 20],
  ['10G', 10 * 2 ** 30],
  ['512k', 512 * 1024],
  ['1.5 Gi', 1.5 * 2 ** 30],
  ['4MiB', 4 * 2 ** 20],
  ['4mb', 4e6],
  ['12B', 12],
  ['12', 12],
  ...['', 'M', '4iB', '1,5G', '-1G', '99999T'].map((text): [string, undefined] => [text, undefined]),
])('parses the size %j as %s bytes', (text, bytes) => expect(parseSize(text)).toBe(bytes))

test.each([
  ['Seed.example', { host: 'seed.example', port: 1 }],
  [':80', { host: '0.0.0.0', port: 80 }],
  ['fd00::1', { host: 'fd00::1', port: 1 }],
  ['[fd00::1]', { host: 'fd00::1', port: 1 }],
  ['fd00::7946', { host: 'fd00::7946', port: 1 }],
  ...['', '80', 'a:', '::1:7946', '[a]:1', 'a:65536'].map((text): [string, undefined] => [text, undefined]),
])('parses the address %j as %j, given a default host and port', (text, endpoint) => {
  expect(parseEndpoint(text, { host: '0.0.0.0', port: 1 })).toEqual(endpoint)
})

test('normalises "+" in a version to "_" for both storage and lookup', () => {
  expect(version('v1.2.3+build5')).toBe('v1.2.3_build5')
  expect(ROUTES['GET /v1/images/:ref'].params.parse({ ref: 'acme/shop:v1.2.3+build5' })).toEqual({
    ref: 'acme/shop:v1.2.3_build5',
  })
})

test('matches enum choices case-insensitively', () => expect(oneOf('info', 'warn')('INFO')).toBe('info'))

test('accepts invite tokens and keys with a byte order mark and surrounding whitespace', () => {
  const key = generateKeyPair()
  const genesis = createFleetGenesis(key, '12D3KooWCFt4uGyqM1ZXJFDrnvMaX5cZ7gZADXNUiDvPR4WpvGLT' as NodeId, millis(1))
  const padded = (text: string): string => `\ufeff \r\n${text} \r\n`
  expect(parseToken(padded(formatToken({ ...genesis, bootstrap: [] })), millis(1)).fleet).toBe(genesis.fleet)
  expect(parseKeyFile(padded(formatKeyFile(key))).publicKey).toBe(key.publicKey)
  expect(parseKeyFile(decodeText(Buffer.from(padded(formatKeyFile(key)), 'utf16le'))).publicKey).toBe(key.publicKey)

  const der = Buffer.concat([Buffer.from('302e020100300506032b657004220420', 'hex'), key.seed]).toString('base64')
  const pem = ['-----BEGIN PRIVATE KEY-----', der, '-----END PRIVATE KEY-----'].join('\r\n  ')
  expect(parseKeyFile(padded(`  ${pem}`)).publicKey).toBe(key.publicKey)
})
