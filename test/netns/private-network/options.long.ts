// Container options, restart policies, consent and aliases, from deploy.yaml to running containers on both engines.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { expectExit } from '../../process/deploy/fleet.ts'
import { type Files, hostProgram } from '../../support/containers.ts'
import { spawnWithin } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'
import { allSeeAlive } from '../support.ts'
import { type App, answering, type Machine, SITE_NEEDS, Site, SOON } from './site.ts'

const LOOKUP = `#include <netdb.h>
#include <stdio.h>
int main(int count, char **names) {
  struct addrinfo *found;
  for (int at = 1; at < count; at++) if (getaddrinfo(names[at], 0, 0, &found) == 0) printf("%s ", names[at]);
}`

const nginxWith = (location: string): Files => ({
  ...hostProgram('/usr/sbin/nginx'),
  'etc/nsswitch.conf': 'hosts: files dns\n',
  'nginx.conf': `daemon off; master_process off; user root; pid /tmp/pid; error_log stderr; events {}
    http {
      access_log off;
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path /tmp;`).join(' ')}
      server { listen 3000; ${location} }
    }`,
})

/** Podman drops its configured limits if any is given, and a sandboxed machine may not allow its built-in ones. */
const ULIMITS = { nofile: { soft: 500, hard: 600 }, nproc: 1024 }
const IDLE = 'sleep 1000'
/** Wraps an engine's client, which then outlasts the containers of the app `late`, as it does on a busy host. */
const LATE_CLIENT = `#!/bin/sh
engine=$(PATH=\${PATH#*:} command -v "\${0##*/}")
case $* in run*-late-*) "$engine" "$@"; code=$?; sleep 8; exit $code ;; esac
exec "$engine" "$@"`

describe.skipIf(lacks(...SITE_NEEDS, 'nginx', 'musl-gcc', 'dnsmasq'))('run options', () => {
  let site: Site
  const machines = {} as Record<string, Machine>
  let lookups: Files

  const ctl = (...args: string[]) => site.machines[0]!.daemon.ctl(...args)
  const logsOf = async (app: string): Promise<string> => (await ctl('logs', app)).stdout
  const healthOf = async (app: string): Promise<string> => (await ctl('ps', app)).stdout
  const inside = async (app: string, script: string): Promise<string> => {
    const result = await ctl('run', app, '--', 'sh', '-c', script)
    expectExit(result, 0)
    return result.stdout.trim()
  }

  beforeAll(async () => {
    site = await Site.create()
    const config = join(site.box.dir, 'consent.yaml')
    writeFileSync(config, 'releaseUsers: [root]\n')
    const bin = join(site.box.dir, 'bin')
    mkdirSync(bin)
    for (const kind of ['podman', 'docker'] as const) {
      writeFileSync(join(bin, kind), LATE_CLIENT, { mode: 0o755 })
      const machine = await site.plug(kind, kind)
      const within = [...machine.within, 'env', `PATH=${bin}:${process.env.PATH}`]
      machines[kind] = await site.join(machine, { within, flags: ['--config', config] })
    }
    machines.strict = await site.join(await site.plug('strict', 'program'))
    await allSeeAlive(site.machines.map(({ daemon }) => daemon))
    const musl = join(site.box.dir, 'musl')
    execFileSync('musl-gcc', ['-static', '-xc', '-o', musl, '-'], { input: LOOKUP })
    lookups = { ...hostProgram('/usr/bin/getent'), 'bin/musl': readFileSync(musl) }
  })
  afterAll(() => site?.close())

  describe.each(['podman', 'docker'])('under %s', engine => {
    const other = engine === 'podman' ? 'docker' : 'podman'
    const deploy = (name: string, run: object, more: Partial<App> = {}, ...flags: string[]) =>
      site.deploy({ stack: engine, name, hosts: [engine], script: IDLE, run, ...more }, ...flags)

    const aliases = ['My_Db', 'db.example.com', 'a_b.c']
    beforeAll(async () => {
      expectExit(await deploy('db', { aliases }, { ...answering(5432, 'rows'), hosts: [other] }), 0)
      expectExit(await deploy('client', {}, { files: lookups }), 0)
    })

    test('the plain options reach the main container and a one-off command', async () => {
      const facts = `echo facts $(pwd) $(busybox hostname) $(id -G) $(ulimit -Sn):$(ulimit -Hn) $(cat /proc/sys/net/core/somaxconn) \
        $(cat /proc/self/oom_score_adj) $(busybox stat -c %u:%a /cache) $(busybox df -m /dev/shm | busybox awk 'END { print $2 }') \
        $(busybox awk '/^(CapBnd|NoNewPrivs)/ { print $2 }' /proc/self/status) $(touch /home/x 2>/dev/null || echo ro) \
        $(busybox awk '/legacy/ { print $1 }' /etc/hosts) $([ $$ = 1 ] || echo init) $0`
      const run = {
        entrypoint: ['sh', '-c', `${facts}; [ $0 != main ] || ${IDLE}`],
        command: ['main'],
        user: 'app',
        workingDir: '/not/there',
        hostname: 'box',
        groupAdd: ['staff'],
        ulimits: ULIMITS,
        sysctls: { 'net.core.somaxconn': 777 },
        oomScoreAdj: 300,
        tmpfs: ['/cache:size=1m,mode=700,uid=1234,noatime'],
        shmSize: '9M',
        capDrop: ['ALL'],
        capAdd: ['CHOWN'],
        securityOpt: ['no-new-privileges:true'],
        readOnly: true,
        init: true,
        extraHosts: ['legacy:192.0.2.99', 'host.docker.internal:host-gateway'],
        labels: { 'example.rule': 'a,b="c" --privileged' },
        resources: {
          memory: '64M',
          memorySwap: '96M',
          memoryReservation: '32M',
          pids: 50,
          cpuShares: 512,
          cpuset: '0',
        },
        checks: [{ exec: ['test', '-d', '/cache'], timeout: '20s', startPeriod: '30s' }],
      }
      expectExit(await deploy('plain', run, { files: { 'home/': { uid: 1234 } } }), 0)
      const expected = 'facts /not/there box 2345 50 500:600 777 300 1234:700 9 0000000000000001 1 ro 192.0.2.99 init'
      await expect.poll(() => logsOf(`${engine}-plain`), SOON).toContain(`${expected} main`)
      expect((await ctl('run', `${engine}-plain`, '--', 'once')).stdout).toContain(`${expected} once`)
      const format = '{{index .Config.Labels "example.rule"}} {{.HostConfig.PidsLimit}} {{.HostConfig.MemorySwap}}'
      expect(machines[engine]!.sh(`${engine} inspect --format '${format}' $(${engine} ps -qf name=plain)`).trim()).toBe(
        `a,b="c" --privileged 50 ${96 * 1024 * 1024}`,
      )
    })

    test.for(['tty', 'stdinOpen'])('a shell that reads its input stays up with %s', async key => {
      const run = { [key]: true, entrypoint: ['sh'], restart: 'never', stopSignal: 'SIGKILL', workingDir: '/bin' }
      expectExit(await deploy(key.toLowerCase(), run, { rollout: { minHealthy: '3s' } }), 0)
      expect(await healthOf(`${engine}-${key.toLowerCase()}`)).toContain('passing')
    })

    test('a container completes, and a failure ends its deploy at once', async () => {
      const app = `${engine}-task`
      expectExit(await deploy('task', { restart: 'auto', command: 'echo ran' }), 0)
      await expect.poll(() => healthOf(app), SOON).toContain('completed')
      const rollout = { deadline: '1h', minHealthy: '30s' }
      const failed = await deploy('task', { restart: 'auto', command: 'echo broken; exit 3' }, { rollout })
      expect(failed.stdout + failed.stderr).toMatch(/exit 3\) and is not restarted/)
      await expect.poll(async () => (await ctl('status', app)).stdout, SOON).toContain('completed')
      expect((await logsOf(app)).match(/ran|broken/g)).toEqual(['ran', 'broken'])
      expectExit(await ctl('restart', app, '--min-healthy', '200ms'), 0)
      await expect.poll(async () => (await logsOf(app)).match(/ran/g)?.length, SOON).toBe(2)
    })

    test("a container that exits within minHealthy fails its deploy, also if the engine's client is late", async () => {
      const run = { restart: 'never', command: 'sleep 1; exit 3' }
      const failed = await deploy('late', run, { rollout: { minHealthy: '4s' } })
      expect(failed.stdout + failed.stderr).toMatch(/exit 3\) and is not restarted/)
      expect(failed.code).not.toBe(0)
    })

    test('a one-shot runs once for each deploy, takes over its data, and runs again after a failure', async () => {
      const app = `${engine}-migrate`
      const run = { oneShot: true, volumes: ['state:/state'] }
      const command = 'echo run >>/state/runs; [ $(busybox wc -l </state/runs) -gt 1 ] || { echo too early; exit 1; }'
      expect((await deploy('migrate', { ...run, command })).code).not.toBe(0)
      expect(await logsOf(app)).toContain('too early')
      expectExit(await deploy('migrate', { ...run, command }), 0)
      expectExit(
        await deploy('migrate', { ...run, user: 'app' }, { script: 'echo run >>/state/runs && echo by $(id -u)' }),
        0,
      )
      expect(await logsOf(app)).toContain('by 1234')
      expect(await healthOf(app)).toContain('completed')
      expect(await inside(app, 'cat /state/runs')).toBe('run\nrun\nrun')
    })

    test("aliases resolve on another host under glibc and musl, and only for the stack's apps", async () => {
      expectExit(await deploy('outsider', {}, { files: lookups, stack: `not-${engine}` }), 0)
      const names = `db my_db ${aliases.join(' ')}`
      const script = `musl ${names}; for name in ${names}; do /usr/bin/getent ahosts $name >/dev/null && echo -n "$name "; done; true`
      expect(await inside(`${engine}-client`, script)).toBe(`${names} ${names}`)
      expect(await site.getFrom(`${engine}-client`, 'http://db.example.com:5432/')).toBe('rows')
      expect(await inside(`not-${engine}-outsider`, script)).toBe('')
      expectExit(await deploy('db', { aliases: ['a_b.c'] }, { ...answering(5432, 'rows'), hosts: [other] }), 0)
      await expect.poll(() => inside(`${engine}-client`, `musl ${names}`), SOON).toBe('db a_b.c')
    })

    test('a container with its own name servers still finds its stack', async () => {
      const { within, address } = machines.strict!
      const flags = [
        '-kR',
        '--local=/test/',
        '-C/dev/null',
        '--pid-file',
        '-z',
        `-a${address}`,
        '--host-record=intranet.test,192.0.2.80',
      ]
      const server = spawnWithin(within, 'dnsmasq', ...flags)
      try {
        expectExit(await deploy('own-dns', { dns: [address], dnsSearch: ['test'] }, { files: lookups }), 0)
        expect(await inside(`${engine}-own-dns`, 'musl db intranet')).toBe('db intranet')
        expect(await inside(`${engine}-client`, 'musl intranet.test')).toBe('')
      } finally {
        server.kill()
      }
    })

    test('nginx starts while the app that it names is only staged on another host, and that name goes with it', async () => {
      const port = 8100
      const late = {
        ...answering(80, 'late'),
        hosts: [other],
        preDeploy: 'until [ -e $FLEET_DATA/go ]; do sleep 1; done',
      }
      const deployed = deploy('late', {}, late)
      await expect.poll(() => inside(`${engine}-client`, 'musl late'), SOON).toBe('late')
      const files = nginxWith('location / { proxy_pass http://late; }')
      const run = {
        restart: 'auto',
        command: ['/usr/sbin/nginx', '-e', 'stderr', '-c', '/nginx.conf'],
        tmpfs: ['/tmp'],
      }
      const ports = [`${engine === 'podman' ? port : port + 1}:3000`]
      expectExit(await deploy('proxy', { ...run, ports }, { files }), 0)
      const container = `$(${other} ps -qf name=${engine}-late)`
      await expect.poll(() => machines[other]!.sh(`echo ${container}`).trim(), SOON).not.toBe('')
      machines[other]!.sh(`${other} exec ${container} sh -c 'touch $FLEET_DATA/go'`)
      expectExit(await deployed, 0)
      const url = `http://${machines[engine]!.address}:${ports[0]!.split(':')[0]}/`
      await expect.poll(() => machines.strict!.get(url), SOON).toBe('late')

      expect((await deploy('never', {}, { hosts: [other], preDeploy: 'exit 1' })).code).not.toBe(0)
      await expect.poll(() => inside(`${engine}-client`, 'musl never'), SOON).toBe('')
    })

    test("a container on the host's interfaces reaches its stack, and is reached by it", async () => {
      const port = engine === 'podman' ? 8200 : 8201
      const run = { networkMode: 'host', checks: [{ tcp: port }] }
      expectExit(await deploy('edge', run, answering(port, 'edge')), 0)
      expect(await machines.strict!.get(`http://${machines[engine]!.address}:${port}/`)).toBe('edge')
      await expect.poll(() => site.getFrom(`${engine}-edge`, 'http://db:5432/'), SOON).toBe('rows')
      await expect.poll(() => site.getFrom(`${engine}-db`, `http://edge:${port}/`), SOON).toBe('edge')
      expectExit(await deploy('gateway', { extraHosts: ['host.docker.internal:host-gateway'] }), 0)
      expect(await site.getFrom(`${engine}-gateway`, `http://host.docker.internal:${port}/`)).toBe('edge')
      expectExit(await deploy('gateway', { networkMode: 'none' }), 0)
      expect(await inside(`${engine}-gateway`, 'busybox ip -o address | busybox grep -vc " lo "; true')).toBe('0')
    })

    test('a missing path of the host is created for root, but only with the option create', async () => {
      const path = join(site.box.dir, `missing-${engine}`, 'media')
      expect((await deploy('paths', { volumes: [`${path}:/media`] })).stderr).toContain('does not exist on this host')
      expectExit(await deploy('paths', { volumes: [`${path}:/media:ro,create`], user: 'app' }), 0)
      expect(machines[engine]!.sh(`stat -c %u:%a ${path}`).trim()).toBe('0:755')
      expect(await inside(`${engine}-paths`, 'busybox stat -c %F /media')).toBe('directory')
    })

    test('a host that consents gives devices, capabilities and its namespaces', async () => {
      const run = { devices: ['/dev/zero:/dev/extra:r'], capAdd: ['NET_RAW'], uts: 'host', ipc: 'host', cgroup: 'host' }
      expectExit(await deploy('power', run), 0)
      const script = 'test -c /dev/extra && busybox ping -qc1 127.0.0.1 >/dev/null && busybox hostname'
      expect(await inside(`${engine}-power`, script)).toBe(machines[engine]!.sh('hostname').trim())
      const missing = await deploy('power', { devices: ['/dev/not-there'] })
      expect(missing.stderr).toContain('this host has no device /dev/not-there')
    })
  })

  test("under Docker, nginx's resolver finds plain names at 127.0.0.11", async () => {
    const files = nginxWith('resolver 127.0.0.11; location / { set $to db; proxy_pass http://$to:5432; }')
    const run = { tmpfs: ['/tmp'], ports: ['8300:3000'] }
    const script = '/usr/sbin/nginx -e stderr -c /nginx.conf'
    expectExit(await site.deploy({ stack: 'plain', name: 'db', hosts: ['docker'], ...answering(5432, 'rows') }), 0)
    expectExit(await site.deploy({ stack: 'plain', name: 'dynamic', hosts: ['docker'], files, script, run }), 0)
    await expect.poll(() => machines.strict!.get(`http://${machines.docker!.address}:8300/`), SOON).toBe('rows')
  })

  test('a server that Docker stops has not completed, although it exits with 0', async () => {
    const app = { name: 'stopped', hosts: ['docker'], script: `echo up; ${IDLE}`, run: { restart: 'never' } }
    expectExit(await site.deploy(app), 0)
    await expect.poll(() => logsOf('stopped'), SOON).toContain('up')
    machines.docker!.sh('docker stop $(docker ps -qf name=fleetd-stopped)')
    await expect.poll(async () => (await logsOf('stopped')).match(/up/g)?.length, SOON).toBe(2)
  })

  test('a host that has not consented is named with the remedy', async () => {
    const app = { name: 'greedy', hosts: ['strict'], script: IDLE, run: { capAdd: ['NET_ADMIN'] } }
    expect((await site.deploy(app)).stderr).toMatch(/strict.*"capAdd: NET_ADMIN".*add root to releaseUsers/s)
  })

  test("a deployer key keeps an operator's powers and aliases, but adds none", async () => {
    const key = join(site.box.dir, 'deployer.key')
    const { publicKey } = JSON.parse((await ctl('--key', key, '--format', 'json', 'key', 'new')).stdout)
    expectExit(await ctl('policy', 'edit', '--add-deployer', publicKey, '--apps', 'team-web', '--groups', 'web'), 0)
    const given = { capAdd: ['NET_RAW'], aliases: ['www'] }
    const deploy = (name: string, run: object, ...flags: string[]) =>
      site.deploy({ stack: 'team', name, hosts: ['podman'], script: IDLE, run }, ...flags)
    expectExit(await deploy('db', {}), 0)
    expectExit(await deploy('web', given), 0)
    expectExit(await deploy('web', { ...given, readOnly: true }, '--key', key), 0)
    for (const [more, refused] of [
      [{ capAdd: ['NET_RAW', 'NET_ADMIN'] }, '"capAdd: NET_ADMIN"'],
      [{ devices: ['/dev/zero'] }, '"devices: /dev/zero"'],
      [{ networkMode: 'host' }, '"networkMode: host"'],
      [{ aliases: ['www', 'api.example.com'] }, 'the alias api.example.com'],
    ] as const)
      expect((await deploy('web', { ...given, ...more }, '--key', key)).stderr).toContain(`may not add ${refused}`)
  })
})
