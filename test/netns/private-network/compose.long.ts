import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { expectExit } from '../../process/deploy/fleet.ts'
import { writeFiles } from '../../support/containers.ts'
import { FLEETD } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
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

describe.skipIf(lacks(...SITE_NEEDS, '/usr/bin/redis-server'))('a Compose project', () => {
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
  })
  afterAll(() => site?.close())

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

  test.runIf(FULL)('stops and starts in the order of its dependencies, and keeps its data', async () => {
    const project = join(site.box.dir, 'cafe')
    const deploy = async (port: number) => {
      const compose = `${PROJECT['compose.yaml'].replace('8080', `${port}`)}x-fleet: { rollout: { minHealthy: 200ms } }\n`
      await writeFiles(project, { ...PROJECT, 'compose.yaml': compose })
      await type(`fleetctl deploy --import-secrets ${project}`)
    }
    const visitOn = (port: number) => outside.get(`http://${host.address}:${port}/cgi-bin/visits`)
    const containers = () => host.sh('podman ps --format {{.Names}}').match(/cafe-\w+/g) ?? []
    await deploy(8081)
    // This deploy leaves db alone, so its own order says nothing about the dependency.
    await deploy(8082)
    expect([await visitOn(8082), containers().length]).toEqual(['1', 2])

    expect(await type('fleetctl stop cafe')).toMatch(/db +waiting for web\n.*stack cafe is stopped/s)
    expect(containers()).toEqual([])
    await expect.poll(() => host.sh('getent hosts instances.db.cafe.stack.fleet || :'), SOON).toBe('')
    expect(await type('fleetctl start cafe')).toMatch(/web +waiting for db\n.*stack cafe runs/s)
    await expect.poll(() => visitOn(8082), SOON).toBe('2')

    expect(await type('fleetctl stop cafe; fleetctl rollback cafe')).toContain(
      'rolling back the last deploy of stack cafe: web',
    )
    await expect.poll(() => visitOn(8081), SOON).toBe('3')
  })

  test.runIf(FULL)(
    "a stack's new secret replaces the group's in all its apps, and a rollback brings that back",
    async () => {
      const project = join(site.box.dir, 'notes')
      const service = `    image: redis:7
    command: [sh, -c, 'busybox wc -c </run/secrets/TOKEN; exec busybox sleep 600']
    secrets: [TOKEN]
    stop_signal: SIGKILL`
      await writeFiles(project, {
        'compose.yaml': `services:\n  a:\n${service}\n  b:\n${service}\n    depends_on: [a]\nsecrets: { TOKEN: { external: true } }\nx-fleet: { rollout: { minHealthy: 200ms } }\n`,
        short: 'four',
      })
      const lengths = async () => (await type('fleetctl logs notes --tail 1')).match(/(?<=\| )\d+/g)
      await type(`fleetctl secret set TOKEN --from-file ${project}/short; fleetctl deploy ${project}; rm -r ${project}`)
      expect(await type('fleetctl secret set notes/TOKEN')).toContain('notes-a, notes-b still have an old value')
      expect(await type('fleetctl secret apply notes')).toMatch(/b +waiting for a\n/)
      await expect.poll(lengths, SOON).toEqual([`${PASSWORD.length}`, `${PASSWORD.length}`])
      await type('fleetctl rollback notes')
      await expect.poll(lengths, SOON).toEqual(['4', '4'])
    },
  )
})
