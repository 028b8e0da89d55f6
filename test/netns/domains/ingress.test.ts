import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { deploy, expectExit, LONG_ENOUGH_TO_FAIL, PATIENT, writeFiles } from '../../process/deploy/fleet.ts'
import { busyboxImage, hostProgram, tarOf } from '../../support/containers.ts'
import { FULL } from '../../support/full.ts'
import { fetchFrom } from '../../support/http.ts'
import { spawnWithin } from '../../support/isolated-host.ts'
import { underLoad } from '../../support/load.ts'
import { lacks } from '../../support/needs.ts'
import { answering, type Machine, SITE_NEEDS, Site, SOON } from '../private-network/site.ts'
import { allSeeAlive } from '../support.ts'
import { CADDY, curl, outputOf, SERVER, selfSigned } from './support.ts'

const CHECK = { interval: '1s', timeout: '5s' }

describe.skipIf(lacks(...SITE_NEEDS, 'caddy', 'openssl'))('an ingress that deploy adds', () => {
  let site: Site
  let [podman, docker, plain, outside] = [] as Machine[]

  /** Saves the root certificate of a host's group, and returns curl's flag for trusting it. */
  async function trustOf({ daemon }: Machine, group: string): Promise<string> {
    const { stdout } = await daemon.ctl(
      'run',
      'ingress',
      '--group',
      group,
      '--',
      'sh',
      '-c',
      'cat $FLEET_INGRESS/root.crt',
    )
    return `--cacert ${join(writeFiles(site.box.dir, { [`${group}.crt`]: stdout }), `${group}.crt`)}`
  }

  beforeAll(async () => {
    site = await Site.create()
    podman = await site.join(await site.plug('podman', 'podman'))
    docker = await site.join(await site.plug('docker', 'docker'))
    plain = await site.join(await site.plug('plain', 'program'), { group: 'office' })
    outside = await site.plug('outside', 'program')
    await allSeeAlive([podman, docker, plain].map(({ daemon }) => daemon))
  })
  afterAll(() => site?.close())

  describe('as a container', () => {
    let trust: string

    const deployShop = (text: string, more: object = {}, ...flags: string[]) =>
      site.deploy(
        {
          stack: 'shop',
          name: 'web',
          hosts: ['docker'],
          ...answering(80, text),
          run: { checks: [{ tcp: 80, ...CHECK }], services: { shop: { port: 80 } }, domains: ['shop.internal'] },
          ...more,
        },
        ...flags,
      )
    const everyAnswer = (url: string) => Promise.all([podman, docker].map(to => curl(outside, to, url, trust)))

    test('serves a private name on both engines, under one authority', async () => {
      const image = await busyboxImage(hostProgram(CADDY), { Env: ['PATH=/bin:/usr/bin'], Cmd: ['caddy', 'version'] })
      const archive = join(writeFiles(site.box.dir, { 'caddy.tar': await tarOf(image) }), 'caddy.tar')
      const result = await deployShop('v1', {}, '--caddy', `oci-archive:${archive}`)
      expectExit(result, 0)
      expect(result.stdout).toMatch(
        /group web has no ingress yet.*ingress:\S+ runs on 2 hosts.*^https:\/\/shop\.internal$/ms,
      )
      trust = await trustOf(podman, 'web')
      expect(await everyAnswer('https://shop.internal/')).toEqual(['v1', 'v1'])
      const redirect = await curl(outside, podman, 'http://shop.internal/a?b', '-w "%{redirect_url}"')
      expect(redirect).toBe('https://shop.internal/a?b')
    })

    test("has a metric for the end of the name's certificate", async () => {
      const sample =
        /^fleet_certificate_expiry_timestamp_seconds{group="web",app="shop-web",domain="shop.internal"} (.+)$/m
      const [, seconds] = sample.exec((await fetchFrom(podman.daemon.socket, '/metrics')).body) ?? []
      expect(Math.round((Number(seconds) - Date.now() / 1000) / 86_400)).toBe(90)
    })

    test('serves a name that was typed with capitals', async () => {
      expect(await curl(outside, podman, 'http://Shop.Internal/', `--location ${trust}`)).toBe('v1')
      expect(await curl(outside, podman, 'http://Other.Internal/', '-w "%{http_code}"')).toBe('404')
      // Unlike curl, the clients of Go and OpenSSL keep the capitals in the TLS handshake too.
      const client = `openssl s_client -quiet -connect ${podman.address}:443 -servername SHOP.Internal`
      const request = 'GET / HTTP/1.0\\r\\nHost: SHOP.Internal\\r\\n\\r\\n'
      expect(await outputOf(outside, `printf '${request}' | ${client}`)).toMatch(/^HTTP\/1.0 200 .*^v1/ms)
    })

    test.runIf(FULL)('keeps the old release of its app serving while a broken one starts', async () => {
      const before = docker.sh('docker ps --quiet --filter name=shop-web')
      expectExit(await deployShop('v2', { script: 'sleep 600', rollout: LONG_ENOUGH_TO_FAIL }), 3)
      expect(docker.sh('docker ps --quiet --filter name=shop-web')).toBe(before)
      expect(before).toMatch(/^\w+\s*$/)
      expect(await everyAnswer('https://shop.internal/')).toEqual(['v1', 'v1'])
    })

    test('gives a key to no other container or client', async () => {
      const [files, url] = [join(docker.daemon.dir, 'ingress/files'), '/.well-known/ingress-certificate']
      expect(readFileSync(join(files, 'certificates/shop.internal'), 'utf8')).toContain('PRIVATE KEY')
      const password = /caddy:\w+/.exec(readFileSync(join(files, 'caddy.json'), 'utf8'))![0]
      const request = `http://${docker.address}${url}?server_name=shop.internal`
      expect(await curl(outside, docker, request, `-u ${password} -w "%{http_code}"`)).toBe('404')
      expect(await curl(docker, docker, request, '-w "%{http_code}"')).toBe('404')
      const climbing = '--path-as-is -H "Host: .." -w "%{http_code}"'
      expect(await curl(outside, docker, 'https://shop.internal/certificates/', `${trust} ${climbing}`)).toBe('404')
    })
  })

  describe('as a program', () => {
    const ctl = (...args: string[]) => podman.daemon.ctl(...args)

    const deployApp = (name: string, domains: unknown[], ...flags: string[]) => deployWith(name, { domains }, ...flags)

    function deployWith(name: string, more: object, ...flags: string[]) {
      const directory = writeFiles(join(site.box.dir, 'apps', name), { 'server.js': SERVER, 'package.json': '{}' })
      const run = {
        command: [process.execPath, 'server.js'],
        env: { NAME: name },
        checks: [{ http: 'http://127.0.0.1:${FLEET_PORT}/', ...CHECK }],
        services: { [name]: { port: '${FLEET_PORT}' } },
        ...more,
      }
      return deploy(podman.daemon, directory, { name, group: 'office', run, rollout: PATIENT }, ...flags)
    }

    test('is not added by a dry run, or if its Caddy is missing', async () => {
      const planned = await deployApp('wiki', ['wiki.internal'], '--dry-run')
      expect(planned.stdout).toMatch(/step 1: .*ingress/)
      const failed = await deployApp('wiki', ['wiki.internal'], '--caddy', './no-such-caddy')
      expect(failed).toMatchObject({ code: 2, stderr: expect.stringMatching(/cannot add the ingress.*no-such-caddy/) })
      expect((await ctl('status', '--group', 'office')).stdout).not.toMatch(/wiki|ingress/)
    })

    test('is added by a second deploy if its port was taken during the first', async () => {
      const rival = spawnWithin(plain.within, process.execPath, '-e', 'net.createServer().listen(443, console.log)')
      await once(rival.stdout!, 'data')
      expect((await deployApp('wiki', ['wiki.internal'], '--caddy', CADDY)).code).not.toBe(0)
      rival.kill()
      await once(rival, 'exit')
      const result = await deployApp('wiki', ['wiki.internal'], '--caddy', CADDY, '--format', 'json')
      expectExit(result, 0)
      expect(result.stdout).not.toContain('ingress')
    })

    test("routes by the longest path, and has another authority than the other group's", async () => {
      expectExit(await deployApp('api', ['wiki.internal/api/v1']), 0)
      const trust = await trustOf(podman, 'office')
      const paths = ['/', '/api', '/api/v1', '/api/v1/a/b/c/d', '/api/v10', '/api/v1/*[', '/*/v1']
      expect(await Promise.all(paths.map(path => curl(outside, plain, `https://wiki.internal${path}`, trust)))).toEqual(
        ['wiki', 'wiki', 'api', 'api', 'wiki', 'api', 'wiki'].map((app, at) => `${app} ${paths[at]}`),
      )
      expect(await curl(outside, podman, 'https://shop.internal/', trust)).toMatch(/certificate problem/)
    })

    test('refuses a URL that another app has', async () => {
      const result = await deployApp('blog', ['WIKI.internal'])
      expect(result.code).not.toBe(0)
      expect(result.stderr).toContain('wiki.internal belongs to app wiki')
      expect((await ctl('status', '--group', 'office')).stdout).not.toContain('blog')
    })

    test.runIf(FULL)('refuses a second app with the service that a URL leads to', async () => {
      const result = await deployWith('blog', { services: { wiki: { port: '${FLEET_PORT}' } } })
      expect(result.code).not.toBe(0)
      expect(result.stderr).toContain('requests for wiki.internal would go to both')
    })

    test.runIf(FULL)('loses no request while an app renames its service', async () => {
      const rename = { domains: ['wiki.internal'], services: { pages: { port: '${FLEET_PORT}' } } }
      const { answers } = await underLoad(plain.within, 'https://wiki.internal/', 25, async () => {
        expectExit(await deployWith('wiki', rename), 0)
        expectExit(await ctl('rollback', 'wiki'), 0)
      })
      expect(Object.keys(answers)).toEqual(['wiki /'])
    })

    test.runIf(FULL)('reports an app that is healthy, but that the ingress cannot reach', async () => {
      const env = { NAME: 'blog', FLEET_PRIVATE_ADDRESS: '127.0.0.1' }
      const result = await deployWith('blog', { domains: ['blog.internal'], env })
      expect(result.stderr).toMatch(/blog\.internal: the ingress cannot connect to service blog .*ECONNREFUSED/)
      expect((await ctl('doctor')).stdout).toContain('cannot connect to service blog')
    })

    test("serves an operator's certificate, and its renewal with no deploy", async () => {
      const domains = [{ name: 'blog.example.com', certificate: 'BLOG_TLS' }]
      expect((await deployApp('blog', domains)).stderr).toContain('group office has no secret BLOG_TLS')
      for (const file of ['first', 'renewed']) {
        const { certificate, key } = selfSigned(site.box.dir, file, 'DNS:blog.example.com')
        const both = [certificate, key].map(path => readFileSync(path, 'utf8')).join('')
        const path = join(writeFiles(site.box.dir, { 'both.pem': both }), 'both.pem')
        expectExit(await ctl('secret', 'set', 'BLOG_TLS', '--group', 'office', '--from-file', path), 0)
        if (file === 'first') expectExit(await deployApp('blog', domains), 0)
        await expect
          .poll(() => curl(outside, plain, 'https://blog.example.com/', `--cacert ${certificate}`), SOON)
          .toBe('blog /')
      }
      expect((await ctl('secret', 'rm', 'BLOG_TLS', '--group', 'office')).stderr).toContain('current release of blog')
    })

    test("keeps its keys from the host's other users", async () => {
      const asNobody = 'setpriv --reuid=nobody --regid=nogroup --clear-groups'
      for (const file of ['certificates.json', 'ingress/files/caddy.json', 'ingress/files/certificates/wiki.internal'])
        expect(await outputOf(plain, `${asNobody} cat ${join(plain.daemon.dir, file)}`)).toMatch(/Permission denied$/)
    })

    test.runIf(FULL)('reports failed handshakes after its files were deleted, until it is restarted', async () => {
      plain.sh(`rm -r ${join(plain.daemon.dir, 'ingress')}`)
      await expect.poll(async () => (await ctl('status', 'wiki')).stdout, SOON).toContain('fails the TLS handshake')
      expectExit(await ctl('restart', 'ingress', '--group', 'office'), 0)
      expect(await curl(outside, plain, 'https://wiki.internal/', '--insecure')).toBe('wiki /')
    })

    test.runIf(FULL)('is missed in status once it is undeployed, and the next deploy brings it back', async () => {
      const trust = await trustOf(podman, 'office')
      expect((await ctl('undeploy', 'ingress', '--group', 'office')).stderr).toContain('stops every domain')
      await expect.poll(() => existsSync(join(plain.daemon.dir, 'ingress/files/certificates')), SOON).toBe(false)
      expect((await ctl('status', 'wiki')).stdout).toContain('the group has no ingress; deploy the app again')
      expectExit(await deployApp('wiki', ['wiki.internal'], '--caddy', CADDY), 0)
      expect(await curl(outside, plain, 'https://wiki.internal/', trust)).toBe('wiki /')
    })
  })
})
