import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { compress, file, tarOf } from '../../../../cli/hosts/package/archive.ts'
import { download } from '../../../../cli/hosts/package/download.ts'
import { officialNode } from '../../../../cli/hosts/package/official-node.ts'
import { fakeArmBinary } from '../../../packaging/support.ts'

const NAME = 'node-v26.12.0-linux-armv7l'
const PATH = `/dist/v26.12.0/${NAME}.tar.gz`

const archiveOf = async (version: string): Promise<Buffer> => {
  const files = { 'README.md': 'read me', LICENSE: 'Node.js licence', 'bin/node': fakeArmBinary(version) }
  const tree = new Map(Object.entries(files).map(([path, content]) => [`${NAME}/${path}`, file(content)]))
  return compress(await tarOf(tree, new Date(0)))
}
const ARCHIVE = await archiveOf('26.12.0')
const ALTERED = await archiveOf('26.13.0')
const BUILD = {
  version: '26.12.0',
  platform: 'linux-armv7l',
  sha256: createHash('sha256').update(ARCHIVE).digest('hex'),
}
const { signal } = new AbortController()

async function mirror(answer: RequestListener) {
  const home = mkdtempSync(join(tmpdir(), 'fleetctl-node-'))
  const requests: string[] = []
  const server = createServer((request, response) => {
    requests.push(request.url!)
    answer(request, response)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const stop = (): void => server.close().closeAllConnections()
  onTestFinished(() => {
    stop()
    rmSync(home, { recursive: true })
  })
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const get = (env: NodeJS.ProcessEnv = {}) =>
    officialNode(BUILD, { HOME: home, FLEETCTL_NODE_MIRROR: `${origin}/dist/`, ...env }, signal)
  return { origin, get, requests, stop, cached: join(home, `.cache/fleetctl/node/${NAME}.tar.gz`) }
}

test('downloads Node through a redirect, and then works offline from the cache', async () => {
  const { get, requests, stop } = await mirror(({ url }, response) =>
    url === PATH ? response.writeHead(302, { location: '/moved' }).end() : response.end(ARCHIVE),
  )
  const expected = { version: '26.12.0', architecture: 'armhf', licence: 'Node.js licence' }
  expect(await get()).toMatchObject(expected)
  stop()
  expect(await get()).toMatchObject(expected)
  expect(requests).toEqual([PATH, '/moved'])
})

test('replaces a cached file that was altered', async () => {
  const { get, requests, cached } = await mirror((_, response) => response.end(ARCHIVE))
  await get()
  writeFileSync(cached, ALTERED)
  for (const _ of [1, 2]) expect((await get()).version).toBe('26.12.0')
  expect(requests).toHaveLength(2)
})

test('needs no writable cache', async () => {
  const { get } = await mirror((_, response) => response.end(ARCHIVE))
  expect((await get({ XDG_CACHE_HOME: import.meta.filename })).version).toBe('26.12.0')
})

const HALF = ARCHIVE.subarray(0, ARCHIVE.length / 2)

test.each<[string, RequestListener, RegExp]>([
  ['another archive', (_, response) => response.end(ALTERED), /damaged or altered, since its SHA-256 is/],
  ['half of the file as the whole', (_, response) => response.end(HALF), /damaged or altered/],
  [
    'half of the file and disconnects',
    (_, response) =>
      response.writeHead(200, { 'content-length': ARCHIVE.length }).write(HALF, () => response.socket!.end()),
    /the download stopped after \d+ bytes/,
  ],
  ['404', (_, response) => response.writeHead(404).end('not here'), /the server answered 404/],
  ['endless redirects', (_, response) => response.writeHead(302, { location: PATH }).end(), /redirect|answered 302/i],
])('fails and caches nothing if the mirror sends %s', async (_, answer, cause) => {
  const { get, cached } = await mirror(answer)
  await expect(get()).rejects.toThrow(cause)
  expect(existsSync(cached)).toBe(false)
})

test("when offline, says where to save the file, and does not print the mirror's password", async () => {
  const { get, stop, origin, cached } = await mirror(() => undefined)
  stop()
  const { message } = await get({ FLEETCTL_NODE_MIRROR: `${origin.replace('//', '//me:hunter2@')}/dist` }).catch(
    error => error,
  )
  expect(message).toMatch(
    new RegExp(`from ${origin}${PATH}: .*ECONNREFUSED.*FLEETCTL_NODE_MIRROR.*save the file as ${cached}$`),
  )
  expect(message).not.toContain('hunter2')
})

test('refuses a mirror that is no URL', async () => {
  const { get } = await mirror(() => undefined)
  await expect(get({ FLEETCTL_NODE_MIRROR: '/srv/node' })).rejects.toMatchObject({ code: 'bad-input' })
})

test('stops reading a download that exceeds its limit', async () => {
  const { origin } = await mirror((_, response) => response.write(ARCHIVE))
  await expect(download(new URL(origin), 1000, {}, signal)).rejects.toThrow('exceeds 1000 bytes')
})
