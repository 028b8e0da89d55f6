import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { busyboxImage, STATIC_BUSYBOX, tarOf } from '../support/containers.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { installDeb, installEngine, put } from './debian-host.ts'

// Tests shutdown of the Debian package under a real systemd. Only the namespaced guest reboots, not the test host.

const JOURNAL = '/var/lib/fleetd/order'
const note = (what: string): string => `echo ${what} >> ${JOURNAL}`
/** The drain hook's duration. It exceeds the unit's TimeoutStopSec, so fleetd must extend that timeout. */
const DRAIN_SECONDS = 25

const LAYER = {
  driver: 'process',
  command: ['sh', '-c', `trap 'sleep 1; ${note('stop')}; exit' TERM; ${note('start')}; sleep 3600 & wait`],
  hooks: { drain: `sleep ${DRAIN_SECONDS}; ${note('drain')}`, undrain: note('undrain') },
}

/** A unit with the same systemd ordering as a network manager. */
const networkUnit = (journal: string): string => `[Unit]
Wants=network.target
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop=/bin/sh -c 'echo network-down >> ${journal}'
[Install]
WantedBy=multi-user.target
`

const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
let deb: string | undefined
afterAll(() => rmSync(out, { recursive: true, force: true }))

/** Makes the guest the only member of a new fleet. It notes in `journal` when its network goes down. */
async function setUp(debian: Debian, journal: string): Promise<void> {
  deb ??= await makeDeb({ version: '1.0.0', architecture: ownArchitecture(), out })
  installDeb(debian, deb)
  put(debian, 'etc/systemd/system/test-network.service', networkUnit(journal))
  debian.run('systemctl', 'enable', '--now', 'test-network')
  debian.run('fleetctl', 'init')
}

describe.skipIf(lacks(...DEBIAN_NEEDS))('a Debian host', () => {
  let debian: Debian
  const inside = (path: string): string => join(debian.root, path)
  const journal = (): string[] => readFileSync(inside(JOURNAL), 'utf8').split('\n').filter(Boolean)
  const weight = (): number => JSON.parse(debian.run('fleetctl', '--format', 'json', 'info')).services[0].weight

  beforeAll(async () => {
    debian = await bootDebian()
    await setUp(debian, JOURNAL)
    const services = { shop: { port: 8080, layer: 'app', weight: 5 } }
    writeFileSync(inside('etc/fleetd/fleetd.yaml'), stringify({ layers: { app: LAYER }, services }))
    debian.run('systemctl', 'restart', 'fleetd')
    mkdirSync(inside('srv/app'))
    writeFileSync(inside('srv/app/version'), 'v1')
    debian.run('fleetctl', 'image', 'build', '/srv/app', '--name', 'app', '--version', 'v1')
    debian.run('fleetctl', 'rollout', 'start', '--layer', 'app', '--image', 'app:v1', '--min-healthy', '1s')
  }, 600_000)
  afterAll(() => debian?.close())

  test('keeps the program running when the daemon restarts, stops or is upgraded', () => {
    for (const verb of ['restart', 'stop', 'start']) debian.run('systemctl', verb, 'fleetd')
    installDeb(debian, deb!)
    expect(journal()).toEqual(['start'])
  })

  test('a reboot drains and stops the app before the network goes down, and starts the app after boot', async () => {
    await debian.reboot()
    await eventually('the service to return', () => weight() === 5)
    expect(journal()).toEqual(['start', 'drain', 'stop', 'network-down', 'start', 'undrain'])
  })
})

/** A container's command. fleetd stops it with its `stopSignal`, so a SIGTERM can only come from systemd. */
const notingSignals = (file: string): string[] => {
  const say = (what: string): string => `echo ${what} >> $FLEET_DATA/${file}`
  const traps = `trap '${say('killed')}; exit' TERM; trap 'sleep 1; ${say('stop')}; exit' USR1`
  return ['sh', '-c', `${traps}; ${say('start')}; sleep 3600 & wait`]
}

const CONTAINER_APP = {
  name: 'box',
  source: 'oci-archive:image.tar',
  run: {
    command: notingSignals('order'),
    stopSignal: 'SIGUSR1',
    hooks: { drain: 'sleep 5; echo drain >> $FLEET_DATA/order', undrain: 'echo undrain >> $FLEET_DATA/order' },
  },
  jobs: { report: { command: notingSignals('job'), schedule: '*/5 * * * * *' } },
  rollout: { minHealthy: '1s', deadline: '60s' },
}

describe.skipIf(lacks(...DEBIAN_NEEDS, STATIC_BUSYBOX)).each(['podman', 'docker'] as const)(
  'a host with %s',
  engine => {
    const DATA = '/var/lib/fleetd/data/box'
    let debian: Debian
    const notes = (file: string): string[] =>
      readFileSync(join(debian.root, DATA, file), 'utf8')
        .split('\n')
        .filter(Boolean)

    beforeAll(async () => {
      debian = await bootDebian()
      installEngine(debian, engine)
      await setUp(debian, `${DATA}/order`)
      put(debian, 'root/box/image.tar', await tarOf(await busyboxImage({}, {})))
      put(debian, 'root/box/deploy.yaml', stringify(CONTAINER_APP))
      await debian.shell('fleetctl deploy box')
    }, 600_000)
    afterAll(() => debian?.close())

    test.each(['reboot', 'poweroff'] as const)(
      '%s drains and stops the container, and stops a running job, before the network goes down',
      async how => {
        await eventually('a job to run', () => notes('job').at(-1) === 'start', { seconds: 120 })
        for (const file of ['order', 'job']) writeFileSync(join(debian.root, DATA, file), '')
        await debian.reboot(how)
        await eventually('the container to start', () => notes('order').includes('start'), { seconds: 60 })
        await expect
          .poll(() => notes('order'), { timeout: 30_000 })
          .toEqual(['drain', 'stop', 'network-down', 'start', 'undrain'])
        expect(notes('job')[0]).toBe('stop')
      },
      400_000,
    )
  },
)
