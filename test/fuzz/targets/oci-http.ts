import { connect } from 'node:net'
import { FleetError } from '../../../protocol/index.ts'
import { digestOf, OCI_MANIFEST, type RegistryWorld, registryWorld } from '../../daemon/api/oci/support.ts'
import { Broken, HOSTILE, type Target } from '../target.ts'
import { parse, print, type Tree } from '../tree.ts'

/** The maximum number of requests per input, and the maximum size of a request body in bytes. */
const MAX_STEPS = 6
const MAX_BODY = 64 * 1024
/** A request that is neither answered nor closed after this many milliseconds counts as a hang. */
const PATIENCE = 30_000

let world: RegistryWorld | undefined
let port = 0

/** After sending everything, the client disconnects if it receives nothing for this many milliseconds. */
const SILENCE = 2_000

/** Sends `bytes` on a new connection and returns all data received. With `leave`, disconnects right after sending. */
function exchange(bytes: Uint8Array, leave = false): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true })
    const leaving = setTimeout(() => socket.end(), SILENCE)
    const timer = setTimeout(() => {
      socket.destroy()
      reject(new Broken(`neither answered nor cut off within ${PATIENCE / 1000} s`))
    }, PATIENCE)
    const heard: Buffer[] = []
    socket.on('data', data => heard.push(data))
    // The registry may close the connection while the client is still sending.
    socket.on('error', () => undefined)
    socket.on('end', () => socket.end())
    socket.on('close', () => {
      clearTimeout(timer)
      clearTimeout(leaving)
      resolve(Buffer.concat(heard).toString('latin1'))
    })
    if (leave) socket.end(bytes)
    else socket.write(bytes)
  })
}

/** Values that a step can refer to: the previous step's upload location and the digests of sent data. */
interface Known {
  location: string
  body: string
  upload: string
}
const filled = (text: string, { location, body, upload }: Known): string =>
  text.replaceAll('{at}', location).replaceAll('{body}', body).replaceAll('{upload}', upload)

/** Builds a request from [method, path, headers, body]. Adds Content-Length unless a header delimits the body. */
function requestOf(step: Tree, known: Known, sent: Buffer[]): Uint8Array | undefined {
  if (!Array.isArray(step) || step.length < 2) return undefined
  const [method, path, headers, content] = step
  const body = (
    content instanceof Uint8Array ? Buffer.from(content) : Buffer.from(typeof content === 'string' ? content : '')
  ).subarray(0, MAX_BODY)
  const said = (Array.isArray(headers) ? headers : []).map(String)
  const filledBody = typeof content === 'string' ? Buffer.from(filled(body.toString(), known)) : body
  sent.push(filledBody)
  known.body = digestOf(filledBody)
  known.upload = digestOf(Buffer.concat(sent))
  const isFramed = said.some(each => /^(content-length|transfer-encoding):/i.test(each))
  const lines = [
    `${String(method)} ${filled(String(path), known)} HTTP/1.1`,
    ...['Host: 127.0.0.1', 'Connection: close', ...said.map(each => filled(each, known))],
    ...(isFramed ? [] : [`Content-Length: ${filledBody.byteLength}`]),
  ]
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), filledBody])
}

/** Asserts that content served for a digest matches that digest. */
function assertHonest(response: string): void {
  const end = response.indexOf('\r\n\r\n')
  const [head, body] = [response.slice(0, end), response.slice(end + 4)]
  const named = /^docker-content-digest: (\S+)/im.exec(head)?.[1]
  if (!head.startsWith('HTTP/1.1 200 ') || named === undefined) return
  const actual = digestOf(Buffer.from(body, 'latin1'))
  if (actual !== named) throw new Broken(`sent as ${named}, and is ${actual}: ${body.slice(0, 200)}`)
}

const UPLOADS = '/v2/a/blobs/uploads/'
const begin: Tree = ['POST', UPLOADS, [], '']
const chunked = 'Transfer-Encoding: chunked'
const config = '{"architecture":"amd64"}'
const manifest = JSON.stringify({
  schemaVersion: 2,
  mediaType: OCI_MANIFEST,
  config: { mediaType: 'application/json', digest: digestOf(Buffer.from(config)), size: config.length },
  layers: [],
})
const put = (path: string, body: string): Tree => ['PUT', path, [`Content-Type: ${OCI_MANIFEST}`], body]

const SEEDS: readonly Tree[] = [
  [begin, ['PATCH', '{at}', ['Content-Range: 0-3'], 'abcd'], ['PUT', '{at}?digest={upload}', [], 'ef']],
  [begin, ['PATCH', '{at}', ['Content-Range: 5-9'], 'abcd'], ['GET', '{at}', [], ''], ['DELETE', '{at}', [], '']],
  [
    begin,
    ['PATCH', '{at}', ['Content-Range: 0-9', 'Content-Length: 10'], 'abcd'],
    ['PUT', '{at}?digest={body}', [], ''],
  ],
  [begin, ['PATCH', '{at}', [chunked], '4\r\nabcd\r\n0\r\n\r\n'], ['PUT', '{at}', [], '']],
  [begin, ['PATCH', '{at}', [chunked], 'fffffffff\r\nabcd'], ['PATCH', '{at}', [chunked], '-1\r\nabcd\r\n0\r\n\r\n']],
  [
    ['POST', `${UPLOADS}?digest={body}`, [], config],
    put('/v2/a/manifests/v1', manifest),
    ['GET', '/v2/a/manifests/v1', [], ''],
    ['GET', '/v2/a/tags/list?n=1&last=u', [], ''],
    ['GET', `/v2/a/referrers/${digestOf(Buffer.from(manifest))}?artifactType=x`, [], ''],
    ['DELETE', '/v2/a/manifests/v1', [], ''],
  ],
  [
    ['POST', `${UPLOADS}?digest={body}`, [], 'x'],
    ['GET', '/v2/a/blobs/{upload}', ['Range: bytes=-1'], ''],
  ],
  [
    ['POST', `${UPLOADS}?mount={upload}&from=b`, [], ''],
    ['POST', `${UPLOADS}?mount=a&mount=b&from=c&from=d`, [], ''],
  ],
  [
    ['POST', `${UPLOADS}?digest=a&digest=b`, [], 'x'],
    ['GET', '/v2/a/tags/list?n=1&n=2&last=a&last=b', [], ''],
  ],
  [put('/v2/a/manifests/{body}', manifest), put('/v2/a/manifests/v1', '{"layers":'), put('/v2/../manifests/v1', '')],
  [
    ['GET', '/v2/%2e%2e/%2e%2e/blobs/uploads/%2e%2e%2fx', [], ''],
    ['GET', '/v2/a/blobs/sha512:00', [], ''],
  ],
  [
    ['OPTIONS', '*', [], ''],
    ['GET', 'http://a/v2/', ['Expect: 100-continue'], ''],
    ['GET', '/v2/', ['A: \r\n\r\nGET /'], ''],
  ],
  [
    ['GET', `/v2/${'a/'.repeat(3_000)}manifests/v1`, [], ''],
    ['GET', '/v2/', [`X: ${'a'.repeat(20_000)}`], ''],
  ],
]

/** Fuzzes the registry with sequences of HTTP requests: uploads, manifests and malformed HTTP. */
export const ociHttp: Target = {
  name: 'oci-http',
  maxBytes: 64 * 1024,
  refusals: ['bad-input'],
  seeds: () => [
    ...HOSTILE.filter(({ byteLength }) => byteLength < 1024),
    ...SEEDS.map(print),
    Buffer.from('GET /v2/ HTTP/1.1\r\nHost: a\r\n\r\nGET /v2/a/tags/list HTTP/1.1\r\nHost: a\r\n\r\n'),
    Buffer.from(
      'POST /v2/a/blobs/uploads/ HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0',
    ),
  ],
  async run(input) {
    const tree = parse(input)
    const steps = Array.isArray(tree) ? tree.slice(0, MAX_STEPS) : []
    const known: Known = { location: UPLOADS, body: '', upload: '' }
    const open = new Set<string>()
    const sent: Buffer[] = []
    let last = ''
    for (const step of steps.length === 0 ? [undefined] : steps) {
      const bytes = step === undefined ? input : requestOf(step, known, sent)
      if (bytes === undefined) continue
      last = await exchange(bytes, step === undefined)
      for (const [, status] of last.matchAll(/^HTTP\/1\.1 (\d{3}) /gm))
        if (['500', '501', '502'].includes(status!)) throw new Broken(`status ${status}: ${last.slice(0, 600)}`)
      if (Array.isArray(step) && step[0] === 'GET') assertHonest(last)
      const location = /^location: (\S+)/im.exec(last)?.[1]
      if (location === undefined) continue
      known.location = location
      if (location.includes('/uploads/')) open.add(location)
    }
    for (const location of open)
      await exchange(Buffer.from(`DELETE ${location} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`))
    const refusal = /"code":"(\w+)","message":"([^"]{0,60})/.exec(last)
    if (refusal !== null) throw new FleetError('bad-input', `${refusal[1]} ${refusal[2]}`)
    return last
  },
  async open() {
    world = await registryWorld(1, { limits: { staged: 100_000, blob: 2 ** 20, stall: 100 } })
    port = Number((await world.nodes[0]!.registry.listen('127.0.0.1:0')).split(':')[1])
    // Warm up: the first request compiles the routes.
    await exchange(Buffer.from('GET /v2/ HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'))
  },
  async close() {
    await world?.close()
    world = undefined
  },
}
