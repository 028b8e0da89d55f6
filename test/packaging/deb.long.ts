import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { busyboxImage, STATIC_BUSYBOX, tarOf } from '../support/containers.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import {
  daemonPid,
  fleetctlJson,
  installDeb,
  installEngine,
  installFromMirror,
  pidsOf,
  put,
  SET_MODE,
  served,
  unitProperty,
  userOf,
} from './debian-host.ts'

// Installs the Debian package on a freshly booted Debian system.

const ROLLOUT = { minHealthy: '1s', deadline: '30s' }

const NGINX_CONF = `daemon off;
pid tmp/nginx.pid;
events {}
http {
  access_log off;
  ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(kind => `${kind}_temp_path tmp;`).join(' ')}
  server { listen 80; root html; }
}
`

describe.skipIf(lacks(...DEBIAN_NEEDS))('a new installation of the Debian package', () => {
  const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
  let debian: Debian
  let deb: string
  let id: string
  let program: string

  const inside = (path: string): string => join(debian.root, path)
  const nodeId = (): string => fleetctlJson<{ id: string }>(debian, 'info').id
  const nginx = (): string[] => pidsOf(debian, '^nginx: master')
  const journal = (): string => debian.run('journalctl', '-u', 'fleetd', '-o', 'cat')
  const untilServed = () =>
    eventually('nginx to answer', () => served(debian, 80) === 'served', { seconds: 30, seen: journal })

  beforeAll(async () => {
    debian = await bootDebian()
    installFromMirror(debian, 'nginx-light')
    debian.run('systemctl', 'disable', '--now', 'nginx')
    deb = await makeDeb({ version: '1.0.0', architecture: ownArchitecture(), out })
  }, 600_000)
  afterAll(async () => {
    await debian?.close()
    rmSync(out, { recursive: true, force: true })
  })

  test('enables the unit, starts the daemon as root through the launcher and logs to the journal', () => {
    installDeb(debian, deb)
    expect(unitProperty(debian, 'ActiveState')).toBe('active')
    expect(unitProperty(debian, 'UnitFileState')).toBe('enabled')
    expect(unitProperty(debian, 'ExecStart')).toContain('fleetd-launcher /var/lib/fleetd/layers/agent /usr/bin/fleetd')
    expect(userOf(debian, daemonPid(debian))).toBe('root')
    expect(debian.run(SET_MODE)).toBe('root\n')
    expect(statSync(inside('var/lib/fleetd')).mode & 0o777).toBe(0o711)
    expect(journal()).toMatch(/fleetd ready/)
    for (const file of [
      'man/man1/fleetctl.1.gz',
      'man/man8/fleetd.8.gz',
      'doc/fleetd/copyright',
      'doc/fleetd/sbom.cdx.json.gz',
    ])
      expect(existsSync(inside(`usr/share/${file}`)), file).toBe(true)
  })

  test('the unit passes systemd-analyze verify, and has ten capabilities and an exposure score below 3.6', () => {
    expect(debian.run('systemd-analyze', 'verify', '--man=no', 'fleetd.service')).toBe('')
    const { output } = debian.attempt('systemd-analyze', 'security', '--no-pager', 'fleetd.service')
    expect(Number(/Overall exposure level for fleetd\.service: ([\d.]+)/.exec(output)?.[1]), output).toBeLessThan(3.6)
    expect(unitProperty(debian, 'CapabilityBoundingSet').replaceAll('cap_', '')).toBe(
      'chown dac_override fowner kill setgid setuid net_bind_service net_admin net_raw sys_ptrace',
    )
  })

  test("set-mode changes the daemon's user on a host that has not joined a fleet", () => {
    expect(debian.attempt(SET_MODE, 'rooot')).toMatchObject({ code: 2, output: expect.stringMatching(/^usage/) })
    for (const [mode, user] of Object.entries({ unprivileged: 'fleetd', root: 'root' })) {
      debian.run(SET_MODE, mode)
      expect(userOf(debian, daemonPid(debian))).toBe(user)
    }
  })

  test('set-mode refuses to switch to unprivileged mode after fleetd has upgraded itself', () => {
    const current = '/var/lib/fleetd/layers/agent/launch/current'
    debian.run('ln', '-s', '/usr/bin/fleetd', current)
    const attempt = debian.attempt(SET_MODE, 'unprivileged')
    debian.run('rm', current)
    expect(attempt).toMatchObject({ code: 1, output: expect.stringContaining('needs the launcher') })
    expect(debian.run(SET_MODE)).toBe('root\n')
  })

  test('runs nginx as www-data on port 80 without access to the node key or API socket', () => {
    debian.run('fleetctl', 'init')
    put(debian, 'root/web/nginx.conf', NGINX_CONF)
    // The file has mode 0600, so nginx can serve it only if fleetd makes nginx's user the file's owner.
    put(debian, 'root/web/html/index.html', 'served', 0o600)
    const run = {
      command: 'exec /usr/sbin/nginx -p . -c nginx.conf -e stderr',
      user: 'www-data',
      writable: ['tmp'],
      checks: [{ http: 'http://127.0.0.1/' }],
    }
    put(debian, 'root/web/deploy.yaml', stringify({ name: 'web', source: '.', run, rollout: ROLLOUT }))
    debian.run('fleetctl', 'deploy', '/root/web')
    id = nodeId()
    program = nginx()[0]!
    expect(served(debian, 80)).toBe('served')
    expect(userOf(debian, program)).toBe('www-data')
    expect(debian.run('cat', `/proc/${program}/status`)).toContain('CapEff:\t0000000000000400\n')
    for (const file of ['node.key', 'fleetd.sock'])
      expect(debian.attempt('runuser', '-u', 'www-data', '--', 'test', '-r', `/var/lib/fleetd/${file}`).code).toBe(1)
  })

  test("the daemon can modify only its programs' cgroups, which survive a daemon restart", () => {
    const group = '/sys/fs/cgroup/system.slice/fleetd-programs.service/app-probe'
    const inSandbox = (script: string) =>
      debian.attempt(
        'nsenter',
        '--mount',
        `--target=${daemonPid(debian)}`,
        'setpriv',
        '--bounding-set=-all',
        'sh',
        '-ec',
        script,
      )
    expect(inSandbox('mkdir /sys/fs/cgroup/system.slice/other').output).toContain('Read-only file system')
    const started = inSandbox(`mkdir ${group}; sleep 600 >/dev/null 2>&1 & echo $! | tee ${group}/cgroup.procs`)
    expect(started.code, started.output).toBe(0)
    debian.run('systemctl', 'daemon-reload')
    debian.run('systemctl', 'restart', 'fleetd')
    expect(debian.run('cat', `${group}/cgroup.procs`)).toBe(started.output)
    expect(inSandbox(`mkdir ${group}/below; rmdir ${group}/below; kill ${started.output}`).code).toBe(0)

    const run = { command: 'sleep 600', resources: { memory: '64M' } }
    put(debian, 'root/limited/file', '')
    put(debian, 'root/limited/deploy.yaml', stringify({ name: 'limited', source: '.', run }))
    expect(debian.run('fleetctl', 'deploy', '/root/limited', '--dry-run')).toContain(
      'fleetd cannot enforce run.resources: fleetd-programs.service has no memory controller',
    )
  })

  test("a deployer's program gets no connections on another app's port", async () => {
    installFromMirror(debian, 'nftables')
    const { publicKey } = fleetctlJson<{ publicKey: string }>(debian, '--key', '/root/ci.key', 'key', 'new')
    debian.run('fleetctl', 'policy', 'edit', '--add-deployer', publicKey, '--apps', 'blog', '--groups', 'default')
    // Port 80 is free on IPv6, because the first nginx listens only on IPv4.
    put(debian, 'root/blog/nginx.conf', NGINX_CONF.replace('listen 80;', 'listen 8082; listen [::]:80;'))
    put(debian, 'root/blog/html/index.html', 'blog')
    const run = { command: 'exec /usr/sbin/nginx -p . -c nginx.conf -e stderr', user: 'auto', writable: ['tmp'] }
    const rollout = { minHealthy: '15s', deadline: '20s' }
    put(debian, 'root/blog/deploy.yaml', stringify({ name: 'blog', source: '.', run, rollout }))
    debian.run('fleetctl', '--key', '/root/ci.key', 'deploy', '/root/blog', '--detach')
    await eventually('the blog to answer', () => served(debian, 8082) === 'blog', { seen: journal })
    expect(debian.attempt('bash', '-c', 'exec 3<>/dev/tcp/::1/80').output).toContain('Connection refused')
    expect(served(debian, 80)).toBe('served')
    const status = (): string => debian.attempt('fleetctl', 'status', 'blog').output.replace(/\s+/g, ' ')
    await eventually('the cause', () => status().includes('port 80, which belongs to app web'), { seen: status })
    await eventually('the deploy to fail', () => nginx().length === 1, { seconds: 60, seen: status })
  })

  test('systemctl reload applies a config change without a restart, even if /bin/kill is missing', async () => {
    const daemon = daemonPid(debian)
    put(debian, 'etc/fleetd/fleetd.yaml', 'logFormat: pretty\ntag: { reloaded: again }\n')
    debian.run('mv', '/bin/kill', '/root/kill')
    const { code, output } = debian.attempt('systemctl', 'reload', 'fleetd')
    debian.run('mv', '/root/kill', '/bin/kill')
    expect(code, output).toBe(0)
    await eventually('the new tag', () => debian.run('fleetctl', '--format', 'json', 'info').includes('reloaded'), {
      seen: journal,
    })
    expect(daemonPid(debian)).toBe(daemon)
    expect(served(debian, 80)).toBe('served')
  })

  test("a package upgrade preserves the daemon's user, node ID, configuration and running app", async () => {
    debian.run('systemctl', 'revert', 'fleetd')
    deb = await makeDeb({ version: '1.1.0', architecture: ownArchitecture(), out })
    installDeb(debian, deb)
    expect(userOf(debian, daemonPid(debian))).toBe('root')
    expect(nodeId()).toBe(id)
    expect(readFileSync(inside('etc/fleetd/fleetd.yaml'), 'utf8')).toContain('reloaded')
    expect(nginx()).toEqual([program])
    expect(served(debian, 80)).toBe('served')
  })

  test("systemd restarts a killed daemon, and the app's process keeps running", async () => {
    const pid = daemonPid(debian)
    debian.run('kill', '-9', pid)
    await eventually(
      'another daemon',
      () => daemonPid(debian) !== pid && unitProperty(debian, 'ActiveState') === 'active',
    )
    expect(nodeId()).toBe(id)
    expect(nginx()).toEqual([program])
  })

  test.skipIf(lacks(STATIC_BUSYBOX))('runs a container once podman is installed', { timeout: 400_000 }, async () => {
    installEngine(debian, 'podman')
    const Cmd = ['sh', '-c', 'trap exit TERM; cat /www/index.html >/site/index.html; httpd -f -p 8081 -h /site & wait']
    put(debian, 'root/box/image.tar', await tarOf(await busyboxImage({ 'www/index.html': 'boxed' }, { Cmd })))
    const run = {
      user: 'app',
      ports: ['8081:8081'],
      volumes: ['site:/site'],
      checks: [{ http: 'http://127.0.0.1:8081/' }],
    }
    put(
      debian,
      'root/box/deploy.yaml',
      stringify({ name: 'box', source: 'oci-archive:image.tar', run, rollout: ROLLOUT }),
    )
    debian.run('fleetctl', 'deploy', '/root/box')
    expect(served(debian, 8081)).toBe('boxed')
    const container = debian.run('podman', 'ps', '--quiet')
    expect(debian.run('podman', 'inspect', '--latest', '--format={{.Mounts}}')).toContain('/run/fleetd-volumes/')
    debian.run('systemctl', 'restart', 'fleetd')
    expect(debian.run('podman', 'ps', '--quiet')).toBe(container)
    debian.run('fleetctl', 'undeploy', 'box')
    expect(debian.run('podman', 'ps', '--all', '--quiet')).toBe('')
    expect(debian.run('ls', '/run/fleetd-volumes')).toBe('')
    expect(debian.run('cat', '/var/lib/fleetd/data/box/volumes/site/index.html')).toBe('boxed')
  })

  test('layers with the service or exec driver can modify the host only after set-mode unconfined', () => {
    const layers = {
      shop: { driver: 'service', unit: 'shop.service', link: '/srv/shop' },
      base: { driver: 'exec', switch: 'unshare --mount cp version /etc/base-version' },
    }
    put(debian, 'etc/fleetd/fleetd.yaml', stringify({ logFormat: 'pretty', layers }))
    put(debian, 'etc/systemd/system/shop.service', '[Service]\nExecStart=/usr/bin/tail -f /srv/shop/version\n')
    put(debian, 'root/base/version', 'v1')
    debian.run('fleetctl', 'image', 'build', '/root/base', '--name', 'base', '--version', 'v1')
    const canWrite = (): boolean => debian.attempt('test', '-w', `/proc/${daemonPid(debian)}/root/etc`).code === 0
    expect(canWrite()).toBe(false)
    debian.run(SET_MODE, 'unconfined')
    expect(canWrite()).toBe(true)
    for (const layer of Object.keys(layers))
      debian.run(
        'fleetctl',
        'rollout',
        'start',
        '--layer',
        layer,
        '--image',
        'base:v1',
        '--min-healthy',
        '1s',
        '--timeout',
        '30s',
      )
    expect(readFileSync(inside('etc/base-version'), 'utf8')).toBe('v1')
    expect(debian.run('systemctl', 'is-active', 'shop')).toBe('active\n')
    expect(nginx()).toEqual([program])
    put(debian, 'etc/fleetd/fleetd.yaml', 'logFormat: pretty\n')
    debian.run(SET_MODE, 'root')
    expect(canWrite()).toBe(false)
  })

  test("restores a release's file ownership after switching from unprivileged to root mode", async () => {
    debian.run(SET_MODE, 'unprivileged')
    expect(pidsOf(debian, '^nginx: master')).not.toContain(program)
    debian.run(SET_MODE, 'root')
    await untilServed()
    expect(userOf(debian, nginx()[0]!)).toBe('www-data')
  })

  test('removing the package stops programs, and reinstalling it keeps the node ID', async () => {
    debian.run('dpkg', '-r', 'fleetd')
    expect(unitProperty(debian, 'ActiveState')).toBe('inactive')
    await eventually('the program to end', () => nginx().length === 0)
    expect(existsSync(inside('var/lib/fleetd/node.key'))).toBe(true)
    expect(existsSync(inside('etc/fleetd/fleetd.yaml'))).toBe(true)
    expect(existsSync(inside('usr/lib/fleetd'))).toBe(false)
    installDeb(debian, deb)
    expect(nodeId()).toBe(id)
    await untilServed()
  })

  test('purging the package removes everything except the fleetd user', async () => {
    debian.run('dpkg', '-P', 'fleetd')
    await eventually('the program to end', () => nginx().length === 0)
    const others = ['-not', '-path', '/var/log/journal/*']
    expect(debian.run('find', '/etc', '/usr', '/var', '/run', '-xdev', '-name', '*fleetd*', ...others)).toBe('')
    expect(debian.attempt('dpkg', '-s', 'fleetd').code).toBe(1)
    expect(debian.attempt('systemctl', 'status', 'fleetd').output).toMatch(/could not be found/)
    expect(debian.run('getent', 'passwd', 'fleetd')).toMatch(/nologin/)
  })
})
