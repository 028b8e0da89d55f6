import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ROOT } from '../../packaging/project.ts'
import { fencesOf } from '../docs/read.ts'
import {
  busyboxImage,
  type Files,
  hostProgram,
  PODMAN_NEEDS,
  privatePodman,
  run,
  writeFiles,
} from '../support/containers.ts'
import { lacks } from '../support/needs.ts'
import {
  addressOf,
  BARE_FLEET_NEEDS,
  type BareFleet,
  bootBareFleet,
  inNetworkOf,
  prepareForContainers,
} from './bare-fleet.ts'
import { put } from './debian-host.ts'
import { DOCKER_HUB_NEEDS, type DockerHub, startDockerHub } from './docker-hub.ts'

// Follows docs/start/compose.md on a laptop and a Debian 12 host that has only systemd and sshd. The images are built
// here: Debian's Caddy, Debian's PostgreSQL, and in place of the feed reader a page that counts its visits there.

const CADDY = '/usr/bin/caddy'
const PSQL = '/usr/lib/postgresql/15/bin/psql'
const NEEDS = [...BARE_FLEET_NEEDS, ...DOCKER_HUB_NEEDS, ...PODMAN_NEEDS, CADDY, PSQL]

const fencesIn = (page: string) => fencesOf(readFileSync(join(ROOT, page), 'utf8')).map(({ body }) => body)
const [FILE, SCRIPT] = fencesIn('docs/start/compose.md')
const COMMANDS = SCRIPT.trimEnd().split('\n')

const COUNT_VISITS = `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
${PSQL} "$DATABASE_URL" -qAt -c 'CREATE TABLE IF NOT EXISTS visits (); INSERT INTO visits DEFAULT VALUES; SELECT count(*) FROM visits'`

async function pushImages(hub: DockerHub, dir: string) {
  const push = async (name: string, files: Files, config: object) => {
    const layout = mkdtempSync(join(dir, 'image-'))
    await writeFiles(layout, await busyboxImage(files, config))
    await hub.push(`oci:${layout}`, name)
  }
  await push('library/caddy:2', hostProgram(CADDY), { Env: ['PATH=/bin:/usr/bin'], Cmd: ['caddy'] })
  await push(
    /image: (miniflux\S+)/.exec(FILE)![1],
    { ...hostProgram(PSQL), 'www/cgi-bin/index.cgi': COUNT_VISITS },
    { User: 'app', Cmd: ['httpd', '-f', '-p', '8080', '-h', '/www'] },
  )
  const removePodman = await privatePodman({ hasNetwork: false })
  try {
    await run(join(ROOT, 'test/netns/compose/images/import'), 'podman', 'postgres')
    await run('podman', 'save', '--format=oci-dir', `--output=${dir}/postgres`, 'postgres:15')
  } finally {
    await removePodman()
  }
  await hub.push(`oci:${dir}/postgres`, `library/${/image: (postgres\S+)/.exec(FILE)![1]}`)
}

test('the guide has three commands and one file of under 20 lines, and the README shows both', () => {
  expect(COMMANDS).toHaveLength(3)
  expect(FILE.trimEnd().split('\n').length).toBeLessThan(20)
  expect(fencesIn('README.md')).toEqual(expect.arrayContaining([FILE, SCRIPT]))
})

describe.skipIf(lacks(...NEEDS))('from a bare host to HTTPS with a database', { timeout: 600_000 }, () => {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-images-'))
  let fleet: BareFleet
  let hub: DockerHub

  const type = (command: string) => fleet.type(`${hub.trust}\n${command}`)
  const visit = () =>
    inNetworkOf(
      fleet.laptop,
      ...`curl --silent --noproxy * --max-time 9 --cacert ${fleet.laptop.root}/root/root.crt`.split(' '),
      ...['--connect-to', `::${addressOf(0)}:`, 'https://news.internal/'],
    )

  beforeAll(async () => {
    fleet = await bootBareFleet(['web1'])
    prepareForContainers(fleet.hosts[0])
    hub = await startDockerHub(fleet.laptop)
    await pushImages(hub, dir)
    put(fleet.laptop, 'root/compose.yaml', FILE)
  }, 900_000)
  afterAll(async () => {
    hub?.close()
    rmSync(dir, { recursive: true, force: true })
    await fleet?.close()
  })

  test('the three commands serve the page over HTTPS, from the database', async () => {
    expect(fleet.hosts[0].attempt('sh', '-c', 'command -v node podman docker fleetd').output).toBe('')
    let stdout = ''
    for (const command of COMMANDS) {
      const began = performance.now()
      // Standard error has lines of progress only if a step was slow.
      const stderr = await type(`{ ${command}\n} >stdout`)
      stdout = await type('cat stdout')
      console.log(`$ ${command}   (${((performance.now() - began) / 1000).toFixed(1)} s)\n${stdout}${stderr}`)
    }
    expect(stdout).toMatch(/\nhttps:\/\/news\.internal\n$/)
    await type(`fleetctl run ingress -- sh -c 'cat $FLEET_INGRESS/root.crt' >root.crt`)
    expect([visit(), visit()]).toEqual(['1\n', '2\n'])
  })

  test('the next deploy needs no password, and changes nothing', async () => {
    expect(await type('fleetctl deploy')).toContain('nothing to do')
  })

  test("under the daemon's sandbox, a snapshot and a tar bring back the database and setgid bits", async () => {
    const [host, data] = [fleet.hosts[0], '/var/lib/fleetd/data/news-db']
    const modeOfShared = () => host.attempt('stat', '-c', '%a', `${data}/shared`).output.trim()
    host.attempt('install', '-d', '-m', '2775', `${data}/shared`)
    await type('fleetctl data snapshot news-db; fleetctl data export news-db db.tar')
    for (const command of ['restore news-db', 'import news-db db.tar']) {
      host.attempt('rmdir', `${data}/shared`)
      await type(`fleetctl data ${command}`)
      await expect.poll(visit).toMatch(/^\d/)
      expect([visit(), modeOfShared()]).toEqual(['4\n', '2775'])
    }
  })

  test("under the daemon's sandbox, a restore from a damaged snapshot fails and leaves the data alone", async () => {
    const largestPack = 'ls -S /var/lib/fleetd/snapshots/*/repo/data/*/* | head -n 1'
    fleet.hosts[0].attempt('sh', '-c', `rm "$(${largestPack})"`)
    expect(await type('! fleetctl data restore news-db 2>&1')).toMatch(/snapshot \w+ is damaged/)
    expect(visit()).toBe('5\n')
  })
})
