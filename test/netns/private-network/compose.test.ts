import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { expectExit } from '../../process/deploy/fleet.ts'
import { writeFiles } from '../../support/containers.ts'
import { FLEETD } from '../../support/daemons.ts'
import { spawnWithin } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'
import { type Machine, SITE_NEEDS, Site, SOON } from './site.ts'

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

/** A script that builds a container image from this machine's Redis and busybox. */
const BUILD_REDIS = `programs='/usr/bin/redis-server /usr/bin/redis-cli'
  mkdir -p root/bin
  cp --parents $programs $(ldd $programs | grep -o '/[^ ]*\\.so[^ ]*' | sort -u) root
  cp /usr/bin/busybox root/bin
  ln -s busybox root/bin/sh
  tar -C root -c . | podman import --change 'ENV PATH=/usr/bin:/bin' - localhost/redis:7`

describe.skipIf(lacks(...SITE_NEEDS, '/usr/bin/redis-server'))('a Compose project', { timeout: 300_000 }, () => {
  let site: Site
  let [host, outside] = [] as Machine[]

  /** Runs a script on the host, with the password on fleetctl's standard input. */
  async function type(script: string) {
    const env = `export FLEETCTL_API=unix:${host.daemon.socket} FLEETCTL_KEY=${site.box.operatorKey} FLEETCTL_ENGINE=podman`
    const program = `${process.execPath} ${join(dirname(FLEETD), 'fleetctl.js')}`
    const prelude = `${env}; exec 2>&1; fleetctl() { echo ${PASSWORD} | ${program} "$@"; }`
    const child = spawnWithin(host.within, 'sh', '-ec', `${prelude}\n${script}\necho finished`)
    const output = (await child.stdout!.toArray()).join('')
    expect(output).toMatch(/finished\n$/)
    return output.replace(/finished\n$/, '')
  }

  beforeAll(async () => {
    site = await Site.create()
    host = await site.join(await site.plug('host', 'podman'))
    outside = await site.plug('outside', 'program')
    await mkdir(join(site.box.dir, 'redis'))
    await type(`cd ${join(site.box.dir, 'redis')}\n${BUILD_REDIS}`)
  }, 120_000)
  afterAll(() => site?.close(), 120_000)

  const visit = () => outside.get(`http://${host.address}:8080/cgi-bin/visits`)

  test('runs from the files that --init writes, and keeps its database private', async () => {
    const project = join(site.box.dir, 'shop')
    await writeFiles(project, PROJECT)
    const init = await type(`fleetctl deploy --init ${project}`)
    expect(init).not.toContain('Not carried over')
    for (const file of (await readdir(project)).filter(name => name.startsWith('deploy.')))
      expect(init + (await readFile(join(project, file), 'utf8'))).not.toContain(PASSWORD)

    for (const file of ['deploy.db.yaml', 'deploy.web.yaml'].map(name => join(project, name)))
      await writeFile(file, `${await readFile(file, 'utf8')}rollout: { minHealthy: 200ms }\n`)
    await type(init.split('Then run:\n')[1]!)
    expect([await visit(), await visit()]).toEqual(['1', '2'])

    // The outsider even has a route to the private addresses.
    const [address] = host.sh('getent hosts instances.db.shop.stack.fleet').split(' ')
    outside.sh(`ip route add ${address} via ${host.address}`)
    const ping = (from: Machine, to: string) => from.sh(`timeout 2 redis-cli -h ${to} ping 2>&1 || echo no answer`)
    expect(ping(host, address!)).toContain('NOAUTH')
    for (const to of [host.address, address!]) expect(ping(outside, to)).toContain('no answer')

    // The data in the volume must survive a restart, which replaces the container.
    expectExit(await host.daemon.ctl('restart', 'shop-db', '--min-healthy', '200ms'), 0)
    await expect.poll(visit, SOON).toBe('3')
  })
})
