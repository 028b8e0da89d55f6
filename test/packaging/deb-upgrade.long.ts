import { execFileSync } from 'node:child_process'
import { appendFileSync, copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { buildOldRelease, OLD_ROOT } from '../compat/old-build.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import {
  daemonPid,
  fleetctlJson,
  installDeb,
  pidsOf,
  put,
  SET_MODE,
  served,
  unitProperty,
  userOf,
} from './debian-host.ts'

// Upgrades the real 0.1 package to this version on a freshly booted Debian system.

const SERVE = "#!/usr/bin/env node\nrequire('node:http').createServer((_, reply) => reply.end('served')).listen(8080)\n"
const DROP_IN = '[Service]\nReadWritePaths=/srv\nCapabilityBoundingSet=CAP_NET_RAW\nAmbientCapabilities=CAP_NET_RAW\n'
const SANDBOX =
  /^(User|Group|UMask|NoNewPrivileges|\w*Capabilit\w+|Protect\w+|Private\w+|Restrict\w+|SystemCall\w+|Read\w+Paths|LockPersonality|StateDirectory\w*|Environment)=/

describe.skipIf(lacks(...DEBIAN_NEEDS))('Debian package upgrade from 0.1', () => {
  const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
  let debian: Debian
  let oldDeb: string
  let newDeb: string
  let before: { identity: object; powers: string[] }

  const program = (): string[] => pidsOf(debian, '^node ./serve')
  const identity = (): object => {
    const { id, fleet } = fleetctlJson<{ id: string; fleet: string }>(debian, 'info')
    return { id, fleet }
  }
  /** The daemon's privileges, as configured in systemd and as reported by the kernel. */
  const powers = (): string[] => [
    ...debian
      .run('systemctl', 'show', 'fleetd')
      .split('\n')
      .filter(line => SANDBOX.test(line))
      .sort(),
    /argv\[\]=[^;]+/.exec(unitProperty(debian, 'ExecStart'))![0],
    debian.run('grep', '-E', '^(Uid|Gid|Cap|NoNewPrivs)', `/proc/${daemonPid(debian)}/status`),
  ]
  /** Installs 0.1 while ignoring its dependencies, because Debian 12's Node package is too old. */
  const installOld = (): void => installDeb(debian, oldDeb, '--force-depends')
  const untilServed = () => eventually('the program to answer', () => served(debian, 8080) === 'served')

  beforeAll(async () => {
    await buildOldRelease()
    const script = ['--import', import.meta.resolve('tsx'), 'packaging/deb.ts', '--out', out]
    // Make `npm sbom` use the lockfile: it cannot read the old release's node_modules, which is a symlink.
    const env = { ...process.env, npm_config_package_lock_only: 'true' }
    oldDeb = execFileSync(process.execPath, script, { cwd: OLD_ROOT, env, encoding: 'utf8' }).trim()
    newDeb = await makeDeb({ version: '0.2.0', architecture: ownArchitecture(), out })
    debian = await bootDebian()
    copyFileSync(process.execPath, join(debian.root, 'usr/bin/node'))
    put(debian, 'etc/systemd/system/fleetd.service.d/override.conf', DROP_IN)
    installOld()
    debian.run('fleetctl', 'init')
    appendFileSync(
      join(debian.root, 'etc/fleetd/fleetd.yaml'),
      'layers:\n  app: { driver: process, command: [./serve] }\n',
    )
    debian.run('systemctl', 'restart', 'fleetd')
    put(debian, 'srv/app/serve', SERVE, 0o755)
    debian.run('fleetctl', 'image', 'build', '/srv/app', '--name', 'app', '--version', 'v1')
    debian.run('fleetctl', 'rollout', 'start', '--layer', 'app', '--image', 'app:v1', '--min-healthy', '1s')
    before = { identity: identity(), powers: powers() }
  }, 600_000)
  afterAll(async () => {
    await debian?.close()
    rmSync(out, { recursive: true, force: true })
  })

  test('preserves state, edited settings, the running program, the sandbox and drop-ins across two upgrades', async () => {
    expect(before.powers).toEqual(expect.arrayContaining(['User=fleetd', 'AmbientCapabilities=cap_net_raw']))
    const running = program()
    expect(running).toHaveLength(1)
    const settings = debian.run('cat', '/etc/fleetd/fleetd.yaml')
    for (const deb of [newDeb, await makeDeb({ version: '0.3.0', architecture: ownArchitecture(), out })]) {
      const daemon = daemonPid(debian)
      installDeb(debian, deb)
      expect(debian.run('cat', '/etc/fleetd/fleetd.yaml')).toBe(settings)
      expect(daemonPid(debian)).not.toBe(daemon)
      expect(debian.run('readlink', `/proc/${daemonPid(debian)}/exe`)).toBe('/usr/lib/fleetd/node\n')
      expect({ identity: identity(), powers: powers() }).toEqual(before)
      expect(debian.run('fleetctl', 'image', 'list')).toMatch(/^app:v1 .* running /m)
      const log = () => debian.run('journalctl', `_SYSTEMD_INVOCATION_ID=${unitProperty(debian, 'InvocationID')}`)
      await eventually('the program to be adopted', () => log().includes('adopted the program'), { seen: log })
      expect(program()).toEqual(running)
      expect(served(debian, 8080)).toBe('served')
    }
    expect(debian.run(SET_MODE)).toBe('unprivileged\n')
  })

  test('set-mode root switches the daemon to root, keeping its identity, app and systemd drop-in', async () => {
    debian.run(SET_MODE, 'root')
    expect(userOf(debian, daemonPid(debian))).toBe('root')
    expect(unitProperty(debian, 'ExecStart')).toContain('fleetd-launcher')
    expect(unitProperty(debian, 'ReadWritePaths')).toContain('/srv')
    expect(identity()).toEqual(before.identity)
    await untilServed()
    expect(program()).toHaveLength(1)
    expect(debian.run('find', '/var/lib/fleetd', '-user', 'fleetd')).toBe('')
  })

  test('installing the package after 0.1 was removed but not purged keeps the daemon unprivileged', () => {
    debian.run('dpkg', '-P', 'fleetd')
    installOld()
    debian.run('dpkg', '-r', 'fleetd')
    debian.run('rm', '-r', '/var/lib/fleetd')
    installDeb(debian, newDeb)
    expect(powers()).toEqual(before.powers)
  })

  test("does not override an administrator's custom unit with a drop-in", () => {
    debian.run('dpkg', '-P', 'fleetd')
    put(debian, 'etc/systemd/system/fleetd.service', '[Service]\nExecStart=/bin/sleep infinity\n')
    installDeb(debian, newDeb)
    expect(unitProperty(debian, 'ExecStart')).toContain('/bin/sleep infinity')
  })

  test('a purge deletes the settings, and an installation keeps any that were written before it', () => {
    debian.run('dpkg', '-P', 'fleetd')
    expect(debian.attempt('test', '-e', '/etc/fleetd').code).toBe(1)
    put(debian, 'etc/fleetd/fleetd.yaml', 'group: web\n')
    installDeb(debian, newDeb)
    expect(debian.run('sh', '-c', 'cat /etc/fleetd/*')).toBe('group: web\n')
  })
})
