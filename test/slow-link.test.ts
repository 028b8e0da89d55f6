import { X509Certificate } from 'node:crypto'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { describe, expect, test } from 'vitest'
import { type ApiEndpoint, createClient } from '../cli/connection/client.ts'
import { makeCertificate } from '../daemon/api/http/certificate.ts'
import { probe } from '../daemon/host/drivers/checks/probes.ts'
import { settings } from '../protocol/index.ts'
import { listen, openImage } from './cli/images/build/container-support.ts'
import { signal, workspace } from './cli/images/build/support.ts'
import { useSlowLink } from './support/slow-link.ts'

// Covers every place that connects to a name. Peers are not among them, since their names are resolved before dialling.

const answer: RequestListener = ({ url }, response) => response.writeHead(url!.startsWith('/v2/') ? 404 : 200).end('{}')

async function distant(server: Server = createServer(answer)): Promise<string> {
  const port = Number((await listen(server)).split(':')[1])
  useSlowLink(port)
  return `localhost:${port}`
}

const callDaemon = (endpoint: ApiEndpoint): Promise<unknown> =>
  createClient({ endpoint, timeout: 20_000, signal }).call('GET /v1/members')

describe('a distant server with an IPv4 and an IPv6 address', () => {
  test('is reached as a registry', async () => {
    await expect(openImage(workspace(), `docker://${await distant()}/shop:1`)).rejects.toThrow('answered 404')
  })

  test('is reached as a daemon', async () => {
    expect(await callDaemon({ address: await distant() })).toEqual({})
  })

  test('is reached as a daemon over TLS', async () => {
    const certificate = makeCertificate(['localhost'], Date.now())
    const address = `https://${await distant(createTlsServer(certificate, answer))}`
    expect(await callDaemon({ address, fingerprint: new X509Certificate(certificate.cert).fingerprint256 })).toEqual({})
  })

  test.each([
    ['http', 'http://'],
    ['tcp', ''],
  ])('passes a check of the kind %s', async (kind, scheme) => {
    const [check] = settings.checksSchema.parse([{ [kind]: scheme + (await distant()), timeout: '20s' }])
    expect(await probe(check!, { cwd: workspace(), env: {} }, signal)).toBeUndefined()
  })
})
