import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import dns from 'node:dns'
import { mkdtempSync, readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { describe, expect, type TestContext, test, vi } from 'vitest'
import { BlobCache } from '../../../../cli/images/build/container/blob-cache.ts'
import { createBlobStore } from '../../../../cli/images/build/container/blobs.ts'
import { isExempt } from '../../../../cli/images/build/container/proxy.ts'
import { nextDelayMs, retryAfterMs, TransientError } from '../../../../cli/images/build/container/retry.ts'
import { Layout, writeFiles } from '../../../support/containers.ts'
import { lacks } from '../../../support/needs.ts'
import { bundleScript } from '../../../support/script.ts'
import { listen, type OpenOptions, openImage, serve } from './container-support.ts'
import { sh, signal } from './support.ts'

const layout = new Layout()
const image = await layout.image([{ data: randomBytes(300_000) }])
const manifest = JSON.parse(String(layout.blobs.get(image.digest)))
const LAYER = `blobs/${manifest.layers[0].digest}`
const layer = layout.blobs.get(manifest.layers[0].digest)!

/** Overrides the registry's response to one request. `bytes` is the full content of the requested object. */
type Fault = (response: ServerResponse, bytes: Buffer, request: IncomingMessage) => unknown

const startOf = ({ headers }: IncomingMessage): number => Number(/\d+/.exec(headers.range ?? '0')![0])

function sendHead(response: ServerResponse, { length }: Buffer, start: number): ServerResponse {
  const range = start === 0 ? {} : { 'content-range': `bytes ${start}-${length - 1}/${length}` }
  return response.writeHead(start === 0 ? 200 : 206, { 'content-length': length - start, ...range })
}

const healthy: Fault = (response, bytes, request) =>
  sendHead(response, bytes, startOf(request)).end(bytes.subarray(startOf(request)))
const whole: Fault = (response, bytes) => sendHead(response, bytes, 0).end(bytes)
const reset: Fault = response => response.destroy()
const status =
  (code: number, headers = {}): Fault =>
  response =>
    response.writeHead(code, headers).end('<html>')
const cutAfter =
  (count: number): Fault =>
  (response, bytes, request) => {
    const start = startOf(request)
    sendHead(response, bytes, start).write(bytes.subarray(start, start + count))
    // Delay the close, because a client may discard unread data when the connection closes.
    setTimeout(() => response.socket?.end(), 150)
  }

/**
 * Starts a fake registry. Each request for a path gets the next fault in `faults[path]`, or succeeds if none is left.
 */
async function registryWith({ onTestFinished }: TestContext, faults: Record<string, Fault[]> = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'fleetctl-registry-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const requests: { path: string; start: number; at: number }[] = []
  const handler = (request: IncomingMessage, response: ServerResponse): void => {
    const path = request.url!.replace(/^\/(v2\/shop\/)?|\?.*/g, '')
    requests.push({ path, start: startOf(request), at: performance.now() })
    const bytes = layout.blobs.get(path === 'manifests/1' ? image.digest : path.split('/')[1]!)
    ;(faults[path]?.shift() ?? healthy)(response, bytes ?? Buffer.from('{"token":"t"}'), request)
  }
  const host = await serve(handler, onTestFinished)
  return {
    dir,
    host,
    handler,
    requests,
    cache: join(dir, '.cache/fleetctl/blobs'),
    pull: (options?: OpenOptions) => openImage(dir, `docker://${host}/shop:1`, options),
    layerRequests: () => requests.filter(({ path }) => path === LAYER),
  }
}

const challenge: Fault = (response, _, { headers }) =>
  response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end()

describe.concurrent('registry pulls', () => {
  test.for<[string, () => Record<string, Fault[]>]>([
    ['a 502 for the manifest', () => ({ 'manifests/1': [status(502)] })],
    ['a truncated manifest', () => ({ 'manifests/1': [cutAfter(20)] })],
    ['a 503 for the configuration', () => ({ [`blobs/${manifest.config.digest}`]: [status(503)] })],
    ['a 429 for a layer', () => ({ [LAYER]: [status(429)] })],
    ['a reset connection', () => ({ [LAYER]: [reset] })],
    ['a 500 from the token server', () => ({ 'manifests/1': [challenge, challenge], token: [status(500)] })],
    ['a truncated token response', () => ({ 'manifests/1': [challenge, challenge], token: [cutAfter(3)] })],
    ['a token that expires before a download is resumed', () => ({ [LAYER]: [cutAfter(1000), challenge] })],
    ['an ignored Range request', () => ({ [LAYER]: [cutAfter(100_000), whole] })],
    ['a rejected Range request', () => ({ [LAYER]: [cutAfter(100_000), status(416)] })],
    ['a short response body', () => ({ [LAYER]: [(out, bytes) => out.writeHead(200).end(bytes.subarray(0, 999))] })],
    [
      'a corrupt partial download',
      () => ({ [LAYER]: [(out, bytes, request) => cutAfter(999)(out, Buffer.alloc(bytes.length), request)] }),
    ],
  ])('retries and succeeds after %s', async ([, faultsOf], context) => {
    const faults = faultsOf()
    let output = ''
    const { pull } = await registryWith(context, faults)
    const { digests } = await pull({ onOutput: more => (output += more) })
    context.expect(digests).toEqual((await (await registryWith(context)).pull()).digests)
    context.expect(Object.values(faults).flat()).toEqual([])
    context.expect(output).toMatch(/warning: .*; trying again in 1 s\n/)
  })

  test('keeps resuming a download while it makes progress, and shows a progress bar', async context => {
    const { pull, layerRequests } = await registryWith(context, { [LAYER]: Array(6).fill(cutAfter(40_000)) })
    let output = ''
    await pull({ onOutput: more => (output += more) })
    const starts = layerRequests().map(({ start }) => start)
    context.expect(starts.map((start, at) => start > (starts[at - 1] ?? -1))).toEqual(Array(7).fill(true))
    context.expect(output).toMatch(/downloading █+░+ [\d.]+ KiB of 29\d KiB/)
  })

  test('honours Retry-After', async context => {
    const { pull, layerRequests } = await registryWith(context, { [LAYER]: [status(429, { 'retry-after': '2' })] })
    await pull()
    const [first, second] = layerRequests()
    context.expect(second!.at - first!.at).toBeGreaterThan(1950)
  })

  test.for<[string, Fault, RegExp]>([
    [
      'a long Retry-After',
      status(429, { 'retry-after': '7200' }),
      /429 .*asks for a wait of 2h before a retry; .*docker login/,
    ],
    ['a 404', status(404), /answered 404/],
    ['a 403', status(403), /answered 403/],
  ])('fails without retrying after %s', async ([, fault, message], context) => {
    const { pull, layerRequests } = await registryWith(context, { [LAYER]: [fault] })
    await context.expect(pull()).rejects.toThrow(message)
    context.expect(layerRequests()).toHaveLength(1)
  })

  test('gives up after three attempts on a registry that has never responded', async context => {
    const { pull } = await registryWith(context, { 'manifests/1': Array(9).fill(reset) })
    await context
      .expect(pull())
      .rejects.toThrow(/cannot reach .*giving up after 3 attempts; check the registry's address/)
  })

  test('aborts when interrupted during a retry delay', async context => {
    const { pull } = await registryWith(context, { [LAYER]: [status(429, { 'retry-after': '60' })] })
    const interrupt = new AbortController()
    const onOutput = (output: string): void => {
      if (output.includes('trying again')) setImmediate(() => interrupt.abort(new Error('interrupted')))
    }
    await context.expect(pull({ signal: interrupt.signal, onOutput })).rejects.toThrow('interrupted')
  })

  test('resumes a redirected download without forwarding the access or refresh token', async context => {
    const seen: string[] = []
    const storageFaults = [healthy, cutAfter(1000)]
    const storage = await serve(async (request, response) => {
      seen.push(`${request.headers.authorization} ${request.headers.range} ${await text(request)}`)
      ;(storageFaults.shift() ?? healthy)(
        response,
        request.url === '/t' ? Buffer.from('{"token":"t"}') : layer,
        request,
      )
    }, context.onTestFinished)
    const to = (path: string): Fault => status(307, { location: `http://${storage}/${path}` })
    const faults = { 'manifests/1': [challenge], token: [to('t')], [LAYER]: [to('a'), to('b')] }
    const { dir, host, pull } = await registryWith(context, faults)
    await writeFiles(dir, { '.docker/config.json': JSON.stringify({ auths: { [host]: { identitytoken: 'r' } } }) })
    await pull()
    context.expect(seen).toEqual(['undefined undefined ', 'undefined undefined ', 'undefined bytes=1000- '])
  })
})

test('retries a registry request with exponential backoff and gives up after six failures', () => {
  const error = new TransientError('it answered 502', { remedy: 'try again later' })
  expect([1, 2, 3, 4, 5].map(failures => nextDelayMs(error, failures, 0))).toEqual([500, 1000, 2000, 4000, 8000])
  expect(nextDelayMs(error, 6, 0)).toMatchObject({ code: 'unavailable', message: expect.stringContaining('502') })
})

test('parses Retry-After as seconds or a date and ignores invalid values', () => {
  const headers = ['3', 'Thu, 01 Jan 1970 00:00:15 GMT', 'Thu, 01 Jan 1970 00:00:01 GMT', 'soon']
  expect(headers.map(header => retryAfterMs(header, 10_000))).toEqual([3000, 5000, 0, undefined])
})

describe('blob cache', () => {
  test('after concurrent pulls have filled the cache, the next pull requests only the manifest', async context => {
    const { pull, requests, cache } = await registryWith(context)
    const [first, second] = await Promise.all([pull(), pull()])
    requests.length = 0
    expect([await pull(), second]).toEqual([first, first])
    expect(requests.map(({ path }) => path)).toEqual(['manifests/1'])
    expect(readdirSync(cache)).toHaveLength(2)
  })

  test('downloads a corrupt cache entry again', async context => {
    const { pull, layerRequests, cache } = await registryWith(context)
    const first = await pull()
    writeFileSync(join(cache, LAYER.split(':')[1]!), Buffer.alloc(layer.length))
    expect([await pull(), await pull()]).toEqual([first, first])
    expect(layerRequests()).toHaveLength(2)
  })

  test('a pull succeeds when the cache is deleted midway, unusable or disabled', async context => {
    const faults: Record<string, Fault[]> = {}
    const { dir, pull, layerRequests, cache } = await registryWith(context, faults)
    faults[LAYER] = [(...args) => [rmSync(cache, { recursive: true }), healthy(...args)]]
    const first = await pull()
    writeFileSync(join(dir, 'file'), '')
    expect(await pull({ env: { XDG_CACHE_HOME: join(dir, 'file') } })).toEqual(first)
    expect(await pull({ env: { FLEETCTL_BUILD_CACHE: 'off' } })).toEqual(first)
    expect(layerRequests()).toHaveLength(3)
  })

  test('evicts the least recently used blob when the cache is full', async context => {
    const { dir, cache: directory } = await registryWith(context)
    const store = await createBlobStore(signal)
    context.onTestFinished(store.close)
    const cache = new BlobCache(store, { HOME: dir }, { files: 10, bytes: 250 })
    const blobs = await Promise.all([100, 101, 102, 251].map(size => store.add([Buffer.alloc(size)])))
    for (const [at, blob] of blobs.slice(0, 2).entries()) {
      await cache.save(blob)
      utimesSync(join(directory, blob.digest), at, at)
    }
    await cache.load({ mediaType: 'a', digest: `sha256:${blobs[0]!.digest}`, size: 100 })
    for (const blob of blobs.slice(2)) await cache.save(blob)
    expect(readdirSync(directory).sort()).toEqual([blobs[0]!.digest, blobs[2]!.digest].sort())
  })
})

describe('HTTP proxies', () => {
  /** Starts an HTTP proxy that tunnels every CONNECT to `target`, or responds with 407 if no target is given. */
  async function proxyTo(target?: string) {
    const seen: string[] = []
    const server = createServer().on('connect', ({ url, headers }, socket) => {
      seen.push(`${url} ${headers['proxy-authorization']}`)
      socket.on('error', () => undefined)
      if (target === undefined) return void socket.end('HTTP/1.1 407 Log in\r\n\r\n')
      const upstream = connect(Number(target.split(':')[1]), '127.0.0.1').on('error', () => socket.destroy())
      socket.write('HTTP/1.1 200 OK\r\n\r\n')
      socket.pipe(upstream).pipe(socket)
    })
    return { address: await listen(server), seen }
  }

  test.skipIf(lacks('openssl'))('pulls from a registry that is reachable only through the proxy', async context => {
    const { dir, handler, pull } = await registryWith(context)
    sh(
      dir,
      `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=ca \
        -addext subjectAltName=DNS:registry.invalid`,
    )
    const [key, cert] = ['key', 'cert'].map(name => readFileSync(join(dir, name)))
    const proxy = await proxyTo(await listen(createTlsServer({ key, cert }, handler)))
    const env = { HTTPS_PROXY: `http://ann:p%40ss@${proxy.address}` }
    const source = 'docker://registry.invalid/shop:1'
    await expect(openImage(dir, source, { env })).rejects.toThrow(/self-signed.*NODE_EXTRA_CA_CERTS/)
    // Pull in a child process, because Node reads NODE_EXTRA_CA_CERTS only at startup.
    const script = await bundleScript(join(import.meta.dirname, 'pull-child.ts'))
    const { stdout } = await promisify(execFile)(process.execPath, [script, source], {
      env: { ...env, HOME: dir, NODE_EXTRA_CA_CERTS: join(dir, 'cert') },
    })
    expect(stdout.trim()).toBe((await pull()).digests[0])
    expect([...new Set(proxy.seen)]).toEqual([`registry.invalid:443 Basic ${btoa('ann:p@ss')}`])
  })

  test.for(['HTTPS_PROXY', 'https_proxy', 'HTTP_PROXY'])(
    'uses the proxy in %s except for loopback addresses',
    async (name, context) => {
      const { dir, pull } = await registryWith(context)
      const { address, seen } = await proxyTo()
      const env = { [name]: address, NO_PROXY: 'other.invalid' }
      await pull({ env })
      expect(seen).toEqual([])
      await expect(openImage(dir, 'docker://registry.invalid/a', { env })).rejects.toThrow(
        `(407); add USER:PASSWORD@ to the URL in ${name}`,
      )
    },
  )

  test('bypasses the proxy for a host in NO_PROXY', async context => {
    const { dir, host } = await registryWith(context)
    const { address, seen } = await proxyTo()
    const { lookup } = dns
    const spy = vi.spyOn(dns, 'lookup').mockImplementation((_, ...rest) => lookup('127.0.0.1', ...rest))
    context.onTestFinished(() => spy.mockRestore())
    const source = `docker://registry.corp.invalid:${host.split(':')[1]}/shop:1`
    for (const NO_PROXY of ['a.invalid, registry.corp.invalid', '.corp.invalid', 'a.invalid,*'])
      await expect(openImage(dir, source, { env: { HTTPS_PROXY: address, NO_PROXY } })).rejects.toThrow(/speak HTTPS/)
    expect(seen).toEqual([])
  })

  test('bypasses the proxy only for addresses inside the CIDR ranges of NO_PROXY', () => {
    const proxy = { variable: '', url: '', noProxy: '192.0.2.0/25,2001:db8::/32,192.0.2.0/99,name' }
    const hosts = ['192.0.2.1', '[2001:db8::1]', '192.0.2.200', 'registry.invalid']
    expect(hosts.map(host => isExempt(new URL(`https://${host}`), proxy))).toEqual([true, true, false, false])
  })

  test('rejects a malformed proxy URL without printing its password', async context => {
    const { dir } = await registryWith(context)
    const env = { HTTPS_PROXY: 'http://ann:s3/cret@127.0.0.1:1' }
    const message = await openImage(dir, 'docker://registry.invalid/a', { env }).catch(error => error.message)
    expect(message).toContain('HTTPS_PROXY is not the address of a proxy')
    expect(message).not.toContain('cret')
  })
})
