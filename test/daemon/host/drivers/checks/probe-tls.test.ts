import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { createServer as createPlainServer, type Server } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { probe } from '../../../../../daemon/host/drivers/checks/probes.ts'
import { promisesSchema } from '../../../../../daemon/host/promises/config.ts'
import { settings } from '../../../../../protocol/index.ts'
import { lacks } from '../../../../support/needs.ts'
import { type Lab, lab, never } from '../support.ts'

describe.skipIf(lacks('/usr/bin/openssl'))('an https check', () => {
  let place: Lab
  let url: string
  const servers: Server[] = []

  const certify = (name: string, ...more: string[]): void => {
    const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', `${name}.key`]
    const args = ['req', '-x509', ...key, '-subj', `/CN=${name}`, '-out', `${name}.pem`, ...more]
    execFileSync('openssl', args, { cwd: place.directory, stdio: 'pipe' })
  }
  const listen = async (server: Server): Promise<string> => {
    servers.push(server)
    await new Promise<void>(done => server.listen(0, '127.0.0.1', done))
    return `https://127.0.0.1:${(server.address() as AddressInfo).port}/`
  }
  const look = (tls: unknown, http = url): Promise<string | undefined> =>
    probe(settings.checksSchema.parse([{ http, tls, timeout: '10s' }])[0]!, { cwd: place.directory, env: {} }, never)

  beforeAll(async () => {
    place = lab()
    certify('ca')
    certify('other')
    certify('shop', '-CA', 'ca.pem', '-CAkey', 'ca.key', '-addext', 'subjectAltName=DNS:shop.test,IP:192.0.2.1')
    const [key, cert] = ['shop.key', 'shop.pem'].map(name => readFileSync(join(place.directory, name)))
    url = await listen(createServer({ key, cert }, (_, response) => response.end()))
  })
  afterAll(async () => {
    for (const server of servers) server.close()
    await place.close()
  })

  it.each([{ ca: 'ca.pem', serverName: 'shop.test' }, { ca: 'ca.pem', serverName: '192.0.2.1' }, { skipVerify: true }])(
    'passes with the TLS settings %j',
    async tls => expect(await look(tls)).toBeUndefined(),
  )

  it.each([
    [undefined, /not from a trusted CA .*set tls\.ca .*tls\.skipVerify/],
    [{ skipVerify: false, serverName: 'shop.test' }, /not from a trusted CA/],
    [{ ca: 'other.pem', serverName: 'shop.test' }, /not from a CA in tls\.ca other\.pem/],
    [{ ca: 'ca.pem' }, /is for shop\.test, 192\.0\.2\.1, not for 127\.0\.0\.1; set tls\.serverName/],
    [{ ca: 'ca.pem', serverName: 'blog.test' }, /not for blog\.test/],
    [{ ca: 'missing.pem' }, /cannot read tls\.ca \/.*missing\.pem: there is no such file/],
    [{ ca: '.' }, /not a file/],
    [{ ca: 'ca.key' }, /holds no certificate/],
  ])('explains the verification failure with the TLS settings %j', async (tls, problem) =>
    expect(await look(tls)).toMatch(problem),
  )

  it('suggests an http:// URL when the server does not speak TLS', async () => {
    expect(await look(undefined, await listen(createPlainServer()))).toContain('use an http:// URL')
  })

  it('accepts tls settings in the `promises` config only with an https URL', () => {
    const parse = (http: string): boolean => promisesSchema.safeParse({ up: { http, tls: { ca: 'ca.pem' } } }).success
    expect([parse(url), parse('http://127.0.0.1/')]).toEqual([true, false])
  })
})
