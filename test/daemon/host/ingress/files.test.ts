import { createPrivateKey, X509Certificate } from 'node:crypto'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, watch } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { IngressDirectory } from '../../../../daemon/host/ingress/directory.ts'
import { run as issue } from '../../../../daemon/host/ingress/issue.job.ts'
import { keyPair, seal, thumbprintOf, unseal } from '../../../../daemon/host/ingress/keys.ts'
import { ownCertificate } from '../../../../daemon/host/ingress/state.ts'
import { settings } from '../../../../protocol/index.ts'

const DAY = 86_400_000
const NOW = Date.UTC(2030, 0, 1)
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n/g

const privatePem = async (name: string, secret = 'secret'): Promise<string> =>
  (await issue({ name, secret, acme: undefined, now: NOW }, {}, new AbortController().signal)).certificate.pem

describe("the ingress's directory", () => {
  function open() {
    const dataDir = mkdtempSync(join(tmpdir(), 'ingress-'))
    onTestFinished(() => rmSync(dataDir, { recursive: true }))
    const directory = new IngressDirectory(dataDir)
    const update = (routes: string[], certificates: object, isComplete = true) =>
      directory.update({
        routes: routes.map(route => /^(?<name>[^/ ]+)(?<path>\S*) (?<service>.+)$/.exec(route)!.groups),
        certificates: new Map(Object.entries(certificates)),
        root: undefined,
        isComplete,
      })
    const listing = () => readdirSync(directory.path, { recursive: true }).toSorted()
    return { dataDir, directory, update, listing }
  }

  test('has a file for each route and certificate, and nothing of a removed domain', async () => {
    const { update, listing, dataDir } = open()
    await update(['a.test shop', 'a.test/api/v1 api', 'b.test blog'], { 'a.test': 'A', 'b.test': 'B' })
    await update(['a.test store'], { 'a.test': undefined })
    expect(listing()).toEqual([
      'certificates',
      'certificates/a.test',
      'routes',
      'routes/a.test',
      'routes/a.test/@store',
    ])
    expect(statSync(join(dataDir, 'ingress')).mode & 0o777).toBe(0o700)
  })

  test('never has a temporary file where Caddy would take it for a route', async () => {
    const { directory, update } = open()
    await update(['a.test shop'], {})
    const seen = new Set()
    const watcher = watch(join(directory.path, 'routes/a.test'), (_event, file) => seen.add(file))
    onTestFinished(() => watcher.close())
    await update(['a.test store'], {})
    await expect.poll(() => seen).toContain('@shop')
    expect([...seen].filter(file => file.startsWith('@'))).toEqual(['@store', '@shop'])
  })

  test('keeps the routes of apps whose releases are not known', async () => {
    const { update, listing } = open()
    await update(['a.test shop', 'b.test blog'], { 'b.test': 'B' })
    await update(['a.test store'], {}, false)
    expect(listing().filter(path => /@|certificates\//.test(path))).toEqual([
      'certificates/b.test',
      'routes/a.test/@store',
      'routes/b.test/@blog',
    ])
  })

  test("does not give Caddy the group's secret or the keys that follow from it", async () => {
    const { directory } = open()
    const secret = 'f'.repeat(64)
    await directory.configure({ ingress: settings.ingressSchema.parse({}), isContainer: true, group: 'web', secret })
    const config = readFileSync(join(directory.path, 'caddy.json'), 'utf8')
    expect(config).toContain(thumbprintOf(keyPair(secret, 'account')))
    for (const hidden of [secret, keyPair(secret, 'account').d, keyPair(secret, 'authority').d])
      expect(config).not.toContain(hidden)
  })
})

describe("a group's keys", () => {
  test('are the same in every release, since clients and the ACME account depend on them', () => {
    expect((['account', 'authority'] as const).map(purpose => thumbprintOf(keyPair('secret', purpose)))).toEqual([
      'JedduWrwPUtQViDakpTrA1TIXgz3ml7IOSkA_7YCL_U',
      'A4V4K2rodEDNPBS4P6AO4hMAjzZW274-1zFrKxcN9N0',
    ])
  })

  test('open a message only with the same secret and context', () => {
    const sealed = seal('secret', 'a to b', Buffer.from('hello'))
    expect(String(unseal('secret', 'a to b', sealed))).toBe('hello')
    expect(unseal('other', 'a to b', sealed)).toBeUndefined()
    expect(unseal('secret', 'c to b', sealed)).toBeUndefined()
    expect(unseal('secret', 'a to b', sealed.subarray(0, 5))).toBeUndefined()
  })

  test("sign private names under one root, which another group's root does not verify", async () => {
    const chains = await Promise.all([privatePem('a.test'), privatePem('b.test'), privatePem('a.test', 'other')])
    const [[leaf], [, root], [, foreign]] = chains.map(pem =>
      pem.match(CERTIFICATE)!.map(it => new X509Certificate(it)),
    )
    expect([leaf.checkIssued(root), leaf.verify(root.publicKey), leaf.verify(foreign.publicKey)]).toEqual([
      true,
      true,
      false,
    ])
  })
})

describe("an operator's certificate", async () => {
  const [pem, other] = await Promise.all([privatePem('a.test'), privatePem('b.test')])
  const [chain, key] = [pem.match(CERTIFICATE)!.join(''), pem.replace(CERTIFICATE, '')]
  const locked = createPrivateKey(key).export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'x' })
  const check = (value: string | undefined, now = NOW) => ownCertificate({ name: 'a.test', secret: 'TLS' }, value, now)

  test.for([chain + key, key + chain, (chain + key).replaceAll('\n', '\r\n'), `Bag Attributes\n${chain}\n${key}`])(
    'is accepted as people save it (%$)',
    value =>
      expect(check(value)).toEqual({ expires: NOW + 90 * DAY, problem: null, pem: expect.stringContaining(key) }),
  )

  test.each([
    ['is not set', undefined],
    ['has no certificate', key],
    ['has no unencrypted private key', chain],
    ['has no unencrypted private key', chain + locked],
    ['has a key that does not belong', chain + other.replace(CERTIFICATE, '')],
    ['has a certificate for other names', other],
  ])('is a problem if the secret %s', (fault, value) => {
    expect(check(value)).toEqual({ expires: null, problem: expect.stringContaining(`secret TLS ${fault}`) })
  })

  test('is served, but a problem, in its last two weeks', () => {
    expect(check(pem, NOW + 80 * DAY)).toMatchObject({
      problem: expect.stringContaining('expires at 2030-04-01 00:00 UTC; renew it'),
      pem: expect.any(String),
    })
  })
})
