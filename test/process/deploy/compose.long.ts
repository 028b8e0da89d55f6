import { type ChildProcess, spawn } from 'node:child_process'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { hostsOn, on } from '../../netns/support.ts'
import { PODMAN_NEEDS, privatePodman, run, writeFiles } from '../../support/containers.ts'
import { type Daemon, FLEETD, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit } from './fleet.ts'

const PASSWORD = 'c0rrect-h0rse'

const PROJECT = {
  'compose.yaml': `services:
  web:
    build: web
    ports: ["8080:80"]
    environment:
      DATABASE_URL: redis://default:\${DB_PASSWORD}@db:6379
    depends_on:
      db: { condition: service_healthy }
    stop_signal: SIGKILL
    restart: unless-stopped
  db:
    image: redis:7
    command: redis-server --dir /data --appendonly yes --requirepass \${DB_PASSWORD}
    volumes: ["data:/data"]
    healthcheck:
      test: ["CMD-SHELL", "redis-cli -a \${DB_PASSWORD} ping | busybox grep PONG"]
      interval: 2s
volumes:
  data:
`,
  '.env': `DB_PASSWORD=${PASSWORD}\n`,
  'web/Dockerfile': `FROM localhost/redis:7
COPY --chmod=755 visits /www/cgi-bin/
EXPOSE 80
CMD ["busybox", "httpd", "-f", "-h", "/www"]
`,
  'web/visits': `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
redis-cli --no-auth-warning -u "$DATABASE_URL" incr visits 2>&1
`,
}

/** A script that builds a container image from this machine's Redis and busybox. `$0` is an empty work directory. */
const BUILD_REDIS = `cd "$0"
  programs='/usr/bin/redis-server /usr/bin/redis-cli'
  mkdir -p root/bin
  cp --parents $programs $(ldd $programs | grep -o '/[^ ]*\\.so[^ ]*' | sort -u) root
  cp /usr/bin/busybox root/bin
  ln -s busybox root/bin/sh
  tar -C root -c . | podman import --change 'ENV PATH=/usr/bin:/bin' - localhost/redis:7`

/**
 * A script that starts fleetd's DNS resolver with a private /etc and /run, because the resolver rewrites resolv.conf.
 * `$0` is an empty work directory.
 */
const START_RESOLVER = `cd "$0"
  mkdir upper work
  mount -t overlay overlay -o lowerdir=/etc,upperdir=upper,workdir=work /etc
  mount -t tmpfs tmpfs /run
  exec "$@"`

const NEEDS = [...NAMESPACES, ...PODMAN_NEEDS, 'nsenter', 'perl', '/usr/bin/redis-server']

describe.skipIf(lacks(...NEEDS))('a Compose project', { timeout: 300_000 }, () => {
  let world: World
  let box: Sandbox
  let daemon: Daemon
  let host: Host
  let client: Host
  let resolver: ChildProcess
  let closePodman: () => Promise<void>

  async function emptyDirectory(name: string): Promise<string> {
    await mkdir(join(box.dir, name))
    return join(box.dir, name)
  }

  beforeAll(async () => {
    closePodman = await privatePodman()
    box = await sandbox()
    world = createWorld()
    ;[host, client] = hostsOn(world, world.lan(), 2) as [Host, Host]
    await run('sh', '-ec', BUILD_REDIS, await emptyDirectory('redis'))
    host.run('perl', resolve(import.meta.dirname, '../../../packaging/debian/share/resolver-interface'), 'add')
    // Use nsenter, because `ip netns exec` would hide the cgroups from podman.
    const network = `--net=/run/netns/${host.space}`
    daemon = await box.start({ ...on(host), within: ['nsenter', network], group: 'prod', init: true })
    const program = [process.execPath, join(dirname(FLEETD), 'fleetd-resolver.js'), daemon.socket]
    const script = ['sh', '-ec', START_RESOLVER, await emptyDirectory('resolver'), ...program]
    resolver = spawn('nsenter', [network, 'unshare', '--mount', ...script], { stdio: 'inherit' })
  }, 120_000)
  afterAll(async () => {
    resolver?.kill('SIGKILL')
    // Stop the daemon first, or it would restart its containers.
    daemon?.kill('SIGKILL')
    await daemon?.exited()
    // Enter the host's network namespace, because podman tears down container networks in its current namespace.
    await run('nsenter', `--net=/run/netns/${host.space}`, 'podman', 'rm', '--all', '--force', '--time=0')
    await closePodman()
    await box.close()
    world.close()
  })

  const visit = (): string =>
    client.run('timeout', '20', 'busybox', 'wget', '-Yoff', '-qO-', 'http://10.77.0.1:8080/cgi-bin/visits').trim()

  test('deploys a Compose project with a database and a volume after the edits that --init suggests', async () => {
    const project = join(box.dir, 'shop')
    await writeFiles(project, PROJECT)
    const env = { FLEETCTL_API: `unix:${daemon.socket}`, FLEETCTL_KEY: box.operatorKey, FLEETCTL_ENGINE: 'podman' }
    const init = await fleetctl(['deploy', '--init', project], env)
    expectExit(init, 0)
    expect(init.stdout).not.toContain('Not carried over')
    expect(init.stdout).toMatch(/db: this service is published on port 6379 .* the whole network/)
    for (const file of (await readdir(project)).filter(name => name.startsWith('deploy.')))
      expect(init.stdout + (await readFile(join(project, file), 'utf8'))).not.toContain(PASSWORD)

    expect(init.stdout).toMatch(/db: .* name that host in placement\.hosts/)
    const database = join(project, 'deploy.db.yaml')
    await writeFile(
      database,
      (await readFile(database, 'utf8')).replace(/^placement:\n/m, `$&  hosts: [${host.name}]\n`),
    )

    // Run the commands exactly as --init printed them, with the password on standard input.
    const commands = init.stdout.split('Then run:\n')[1]!
    const shell = `fleetctl() { echo ${PASSWORD} | "$0" ${join(dirname(FLEETD), 'fleetctl.js')} "$@"; }\n${commands}`
    await run('env', ...Object.entries(env).map(entry => entry.join('=')), 'sh', '-ec', shell, process.execPath)
    expect([visit(), visit()]).toEqual(['1', '2'])

    // The data in the volume must survive a restart, which replaces the container.
    expectExit(await daemon.ctl('restart', 'db', '--min-healthy', '200ms'), 0)
    expect(await eventually('the database to be found again', () => /^\d+$/.exec(visit())?.[0])).toBe('3')
  })
})
