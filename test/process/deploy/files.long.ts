// Mounted files and volumes, from deploy.yaml to the running container, on each engine.
import { randomBytes } from 'node:crypto'
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import pino from 'pino'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Engine } from '../../../daemon/host/drivers/container/engine.ts'
import { EngineImages } from '../../../daemon/host/drivers/container/images.ts'
import { sha256 } from '../../../protocol/index.ts'
import { workspace } from '../../cli/images/build/support.ts'
import { buildRelease, V0_3 } from '../../compat/old-build.ts'
import { type App, type Machine, SITE_NEEDS, Site, SOON } from '../../netns/private-network/site.ts'
import {
  busyboxImage,
  PODMAN_NEEDS,
  privatePodman,
  run,
  tarOf,
  writeFiles as writeLayout,
} from '../../support/containers.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { DOCKER_NEEDS, startDocker } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'
import { ENGINE_KINDS, useEngineHost } from './engine-host.ts'
import { deploy, expectExit, untilAlive, writeFiles } from './fleet.ts'

async function shellIn(daemon: Daemon, app: string, script: string): Promise<string> {
  const result = await daemon.ctl('run', app, '--', 'sh', '-ec', script)
  expectExit(result, 0)
  return result.stdout
}

const filesWith = async (text: string, ...directories: string[]): Promise<string[]> =>
  (await run('grep', '-rlsF', '-D', 'skip', text, ...directories).catch(({ stdout }) => stdout))
    .split('\n')
    .filter(Boolean)

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS)).each(ENGINE_KINDS)('files under %s', kind => {
  const host = useEngineHost(kind)
  const ctl = (...args: string[]) => host.daemon().ctl(...args)
  const sh = (app: string, script: string) => shellIn(host.daemon(), app, script)
  const project = (app: string, files: Record<string, string> = {}) =>
    writeFiles(join(dirname(host.daemon().dir), 'apps', app), files)
  const smallBlobsOf = async (app: string) =>
    (await run('find', join(host.daemon().dir, 'layers', app, 'slots'), '-path', '*/blobs/*', '-size', '4')).split('\n')
  const stateOf = (app: string, file: string) => expect.poll(() => host.state(app, file), SOON)

  test('read-only files follow their release, and nest with other mounts', async () => {
    const big = randomBytes(2_000_000).toString('hex')
    const dir = project('site', {
      'src/a': 'one\n',
      'src/run': '#!/bin/sh\necho ran',
      'src/key': 'key\n',
      'src/big': big,
    })
    project('site', { 'src/.env': 'A=b', 'src/modules/local': '', conf: 'conf\n' })
    chmodSync(join(dir, 'src/run'), 0o755)
    chmodSync(join(dir, 'src/key'), 0o600)
    const files = ['./src:/app', './conf:/state/etc/conf', { content: '${FLEET_LAYER}\n', target: '/app/sub/name' }]
    const release = {
      files: { 'app/modules/built': '' },
      config: { User: 'app', Volumes: { '/app/cache': {} } },
      script: 'cat /app/a >>/state/log',
      preDeploy: 'cat /app/a >>/state/log',
      run: { files, volumes: ['state:/state', '/app/modules', 'uploads:/app/public/uploads'] },
    }
    expectExit(await host.deploy('site', release), 0)
    const script = `cd /app; ./run; cat key sub/name /state/etc/conf; echo modules/* .e*
      touch public/uploads/a cache/a; ! touch a 2>/dev/null; busybox stat -c %a a`
    expect(await sh('site', script)).toBe('ran\nkey\nsite\nconf\nmodules/built .e*\n644\n')

    project('site', { 'src/a': 'two\n' })
    const dryRun = await host.deploy('site', release, '--dry-run', '--format', 'json')
    expect(JSON.parse(dryRun.stdout).fileChanges).toEqual([
      expect.objectContaining({ change: 'changed', target: '/app' }),
    ])
    expect(JSON.parse(dryRun.stdout).uploadBytes).toBeLessThan(600_000)
    expectExit(await host.deploy('site', release), 0)
    expectExit(await ctl('rollback', 'site'), 0)
    await stateOf('site', 'log').toBe('one\none\ntwo\ntwo\none\n')

    // The image of this release is used again, without its files.
    const { digest } = (await host.daemon().json('image', 'list')).images.find(
      ({ name }: { name: string }) => name === 'site',
    )
    const other = {
      name: 'other',
      source: `fleet://${digest}`,
      run: { files: ['./b:/app/a'], volumes: ['state:/state'] },
    }
    expectExit(await deploy(host.daemon(), project('other', { b: 'three\n' }), other), 0)
    await stateOf('other', 'log').toBe('three\n')
    for (const app of ['site', 'other']) expectExit(await ctl('undeploy', app, '--purge'), 0)
    await expect.poll(() => readdirSync(join(host.daemon().dir, 'layers/site/container/files')), SOON).toEqual([])
  })

  test('a drift scan notices a change to the files in the slot', async () => {
    project('tool', { conf: 'good\n' })
    const run = { files: ['./conf:/conf'], volumes: ['state:/state'], drift: { every: '1s' } }
    expectExit(await host.deploy('tool', { script: 'cat /conf >>/state/log', run }), 0)
    const [blob] = await smallBlobsOf('tool')
    writeFileSync(blob!, readFileSync(blob!, 'latin1').replace('good', 'evil'), 'latin1')
    await stateOf('tool', 'log').toBe('good\ngood\n')
  })

  test('a secret file is in memory while its container exists, and comes back after a reboot', async () => {
    const value = randomBytes(16).toString('hex')
    writeFileSync(join(project('vault'), 'value'), value)
    expectExit(await ctl('secret', 'set', 'TOKEN', '--group', 'web', '--from-file', join(project('vault'), 'value')), 0)
    const files = [{ secret: 'TOKEN' }, { content: 'token=${secret:TOKEN}', target: '/etc/conf', mode: '0400' }]
    const script = `cat /run/secrets/TOKEN /etc/conf | busybox wc -c >>/state/log`
    const release = { config: { User: 'app' }, script, run: { files, volumes: ['state:/state'] }, interpolate: true }
    expectExit(await host.deploy('vault', release), 0)
    expect(await sh('vault', 'busybox stat -c %u:%a /run/secrets/TOKEN /etc/conf')).toBe('1234:444\n1234:400\n')
    const inMemory = () => filesWith(value, '/dev/shm', '/run/fleetd-files')
    await expect.poll(inMemory, SOON).toHaveLength(2)
    const directory = dirname((await inMemory())[0]!)
    expect(statSync(directory).mode & 0o777).toBe(0o700)
    expect(await filesWith(value, join(host.daemon().dir, 'layers'), join(host.daemon().dir, 'data'))).toEqual([])

    await host.restartDaemon()
    expect(existsSync(directory)).toBe(true)
    rmSync(directory, { recursive: true })
    expectExit(await ctl('restart', 'vault'), 0)
    await stateOf('vault', 'log').toBe('70\n70\n')
    expectExit(await ctl('undeploy', 'vault'), 0)
    await expect.poll(inMemory, SOON).toEqual([])
  })

  test('a new named volume is filled from the image once, unless it has nocopy', async () => {
    const files = { 'srv/': { uid: 70 }, 'srv/index': { uid: 71, text: 'first\n' }, 'opt/a': '', 'var/sub/a': '' }
    const release = { files, run: { volumes: ['www:/srv', 'bare:/opt:nocopy', 'parts/one:/var/sub'] } }
    expectExit(await host.deploy('www', release), 0)
    const script = 'busybox stat -c %u /srv /srv/index; echo /opt/* /var/sub/*; cat /srv/index; echo own >/srv/index'
    expect(await sh('www', script)).toBe('70\n71\n/opt/* /var/sub/a\nfirst\n')
    expectExit(await host.deploy('www', { ...release, files: { ...files, 'srv/new': '' } }), 0)
    expect(await sh('www', 'cat /srv/*')).toBe('own\n')
  })

  test("a writable source gets the project's changes, keeps the app's, and goes back after a failed migration", async () => {
    const dir = project('blog', { 'conf/changed': '1', 'conf/edited': '1', 'conf/removed': '1', single: '1' })
    const files = [
      { source: 'conf', target: '/state', volume: 'state' },
      { source: 'single', target: '/etc/single', volume: 'single' },
    ]
    const release = { config: { User: 'app' }, run: { files, volumes: [] } }
    const contents = () => sh('blog', 'cd /state; busybox grep -r . * /etc/single')
    const record = join(host.daemon().dir, 'layers/blog/data.json')
    expectExit(await host.deploy('blog', release), 0)
    expectExit(await ctl('restart', 'blog'), 0)
    expect(existsSync(record)).toBe(false)
    await sh('blog', 'cd /state; for file in edited own /etc/single; do echo app >$file; done')
    await expect.poll(() => existsSync(record), SOON).toBe(true)
    const before = await contents()

    project('blog', { 'conf/changed': '2', 'conf/added': '2' })
    rmSync(join(dir, 'conf/removed'))
    const failed = await host.deploy('blog', { ...release, preDeploy: 'echo "saw $(cat /state/changed)"; exit 1' })
    expect(failed.stdout + failed.stderr).toContain('saw 2')
    await expect.poll(contents, SOON).toBe(before)
    project('blog', { single: '2' })
    expectExit(await host.deploy('blog', release), 0)
    expect(await contents()).toBe('added:2\nchanged:2\nedited:app\nown:app\n/etc/single:2\n')
    expectExit(await ctl('rollback', 'blog'), 0)
    expect(await contents()).toBe('changed:1\nedited:app\nown:app\nremoved:1\n/etc/single:1\n')
  })
})

describe.skipIf(lacks(...SITE_NEEDS)).each(['podman', 'docker'] as const)('shared volumes under %s', kind => {
  let site: Site
  let machine: Machine
  beforeAll(async () => {
    site = await Site.create()
    machine = await site.join(await site.plug('host', kind))
  })
  afterAll(() => site.close())
  const ctl = (...args: string[]) => machine.daemon.ctl(...args)
  const sh = (app: string, script: string) => shellIn(machine.daemon, app, script)
  const inData = (path: string): string => join(machine.daemon.dir, 'data', path)
  const sharing = (stack: string, name: string, volume: string, more: Partial<App> = {}) => {
    const run = { volumes: [volume], sharedVolumes: ['media'], ...more.run }
    return site.deploy({ stack, name, hosts: ['host'], script: 'sleep 3600', ...more, run })
  }

  test('the apps of a stack share a volume, which the last purge deletes', async () => {
    const files = { 'media/': { uid: 1234 }, 'media/logo': { uid: 1234, text: 'logo\n' }, 'media/sub/': { uid: 1234 } }
    expectExit(await sharing('shop', 'proxy', 'media:/www:ro', { script: 'httpd -f -p 80 -h /www' }), 0)
    const user = { files, run: { user: 'app' } }
    for (const result of await Promise.all(['web', 'worker'].map(name => sharing('shop', name, 'media:/media', user))))
      expectExit(result, 0)
    expectExit(await sharing('shop', 'part', 'media/sub:/part'), 0)
    expectExit(await sharing('blog', 'web', 'media:/media'), 0)
    await sh('shop-web', 'echo upload >/media/sub/a')
    expect(await site.getFrom('shop-worker', 'http://proxy/logo')).toBe('logo')
    expect(await sh('shop-part', 'cat /part/a')).toBe('upload\n')
    expect(await sh('blog-web', 'busybox ls -A /media')).toBe('')
    expect(await sh('shop-worker', 'busybox ls -A /media')).toBe('logo\nsub\n')
    expect(statSync(inData('.stack-shop')).mode & 0o777).toBe(0o700)

    await sh('shop-web', 'busybox mv /media/sub /media/old; busybox ln -s ../.. /media/sub')
    const linked = await ctl('run', 'shop-part', '--', 'true')
    expect(linked.stderr).toContain('cannot mount through the symbolic link')

    for (const app of ['proxy', 'web', 'part']) expectExit(await ctl('undeploy', `shop-${app}`, '--purge'), 0)
    await expect.poll(() => existsSync(inData('shop-part')), SOON).toBe(false)
    expect(await sh('shop-worker', 'cat /media/logo')).toBe('logo\n')
    expectExit(await ctl('undeploy', 'shop-worker', '--purge'), 0)
    await expect.poll(() => existsSync(inData('.stack-shop')), SOON).toBe(false)
  })

  test('a failed one-shot app takes its changes out of a source that it shares', async () => {
    const release = (name: string, version: string, more: Partial<App>) => {
      writeFiles(join(site.box.dir, 'apps', `code-${name}`), { 'src/version': version })
      const files = [{ source: 'src', target: '/app', volume: 'media' }]
      return sharing('code', name, '/tmp', { ...more, run: { files, ...more.run } })
    }
    const migrate = { script: 'busybox grep 1 /app/version', run: { oneShot: true } }
    const version = () => readFileSync(inData('.stack-code/volumes/media/version'), 'utf8')
    expectExit(await release('migrate', '1', migrate), 0)
    expect(statSync(inData('.stack-code/volumes/media/version')).uid).toBe(1000)
    expect((await release('migrate', '2', migrate)).code).not.toBe(0)
    await expect.poll(version, { timeout: 20_000 }).toBe('1')
  })

  test('the volume of one app goes to the stack, is found by a rollback, and is guarded', async () => {
    const app = { script: '{ echo start >>/media/log; sleep 3600; }' }
    const log = () => readFileSync(inData('.stack-old/volumes/media/log'), 'utf8')
    expectExit(await sharing('old', 'db', 'media:/media', { ...app, run: { sharedVolumes: undefined } }), 0)
    expectExit(await sharing('old', 'db', 'media:/media', app), 0)
    expectExit(await ctl('rollback', 'old-db'), 0)
    await expect.poll(log, SOON).toBe('start\nstart\nstart\n')

    machine.sh(`mv ${inData('.stack-old/volumes/media')} ${inData('.away')}`)
    const held = await ctl('run', 'old-db', '--', 'true')
    expect(held.stderr).toMatch(/held back because .*media had data/)
    const renamed = await sharing('old', 'postgres', 'media:/media', app)
    expect(renamed.stderr).toMatch(/the shared volume .* which old-db used, is missing/)
  })
})

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS))('an image', () => {
  test.each(['podman', 'docker'] as const)('is loaded into %s once for all releases that have it', async name => {
    const docker = name === 'docker' ? await startDocker() : undefined
    for (const [variable, value] of Object.entries(docker?.env ?? {})) vi.stubEnv(variable, value)
    const close = docker?.close ?? (await privatePodman({ hasNetwork: false }))
    onTestFinished(() => close().finally(() => vi.unstubAllEnvs()))
    const [dir, files, engine] = [workspace(), await busyboxImage({}, {}), { name } as Engine]
    const ensure = (app: string, slot: string) =>
      new EngineImages(app, dir, join(dir, app), pino({ level: 'silent' })).ensure(
        engine,
        sha256(Buffer.from(app)),
        slot,
      )
    await writeLayout(join(dir, 'a'), files)
    const { layers } = await ensure('web', join(dir, 'a'))
    // A second load would fail.
    for (const layer of layers) rmSync(join(dir, 'a', layer))
    await ensure('worker', join(dir, 'a'))
  })

  test('with files is stored and passed on by fleetd 0.3, which refuses to run it', async () => {
    await buildRelease(V0_3)
    const close = await privatePodman({ hasNetwork: false })
    const box = await sandbox()
    const [old, current] = await box.fleet(2, index =>
      index === 0 ? { group: 'old', program: V0_3.fleetd } : { group: 'web' },
    )
    onTestFinished(async () => {
      current!.kill('SIGKILL')
      await close()
      await box.close()
    })
    await untilAlive(old!, 2)
    const dir = writeFiles(join(box.dir, 'app'), { conf: 'passed on\n' })
    await writeLayout(dir, { 'image.tar': await tarOf(await busyboxImage({}, { StopSignal: 'SIGKILL' })) })
    const file = {
      name: 'app',
      source: 'oci-archive:image.tar',
      run: { command: 'sleep 3600', files: ['./conf:/conf'] },
    }
    expect((await deploy(old!, dir, { ...file, group: 'old' })).stderr).toMatch(/files.*upgrade fleetd/)
    expectExit(await deploy(old!, dir, { ...file, group: 'web' }), 0)
    expect(await shellIn(current!, 'app', 'cat /conf')).toBe('passed on\n')
  })
})
