import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'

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
const NETWORK_UNIT = `[Unit]
Wants=network.target
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop=/bin/sh -c '${note('network-down')}'
[Install]
WantedBy=multi-user.target
`

describe.skipIf(lacks(...DEBIAN_NEEDS))('a Debian host', () => {
  const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
  let debian: Debian
  const inside = (path: string): string => join(debian.root, path)
  const journal = (): string[] => readFileSync(inside(JOURNAL), 'utf8').split('\n').filter(Boolean)
  const weight = (): number => JSON.parse(debian.run('fleetctl', '--format', 'json', 'info')).services[0].weight

  beforeAll(async () => {
    debian = await bootDebian()
    copyFileSync(await makeDeb({ version: '1.0.0', architecture: ownArchitecture(), out }), inside('root/fleetd.deb'))
    debian.run('dpkg', '-i', '/root/fleetd.deb')
    writeFileSync(inside('etc/systemd/system/test-network.service'), NETWORK_UNIT)
    debian.run('systemctl', 'enable', '--now', 'test-network')
    debian.run('fleetctl', 'init')
    const services = { shop: { port: 8080, layer: 'app', weight: 5 } }
    writeFileSync(inside('etc/fleetd/fleetd.yaml'), stringify({ layers: { app: LAYER }, services }))
    debian.run('systemctl', 'restart', 'fleetd')
    mkdirSync(inside('srv/app'))
    writeFileSync(inside('srv/app/version'), 'v1')
    debian.run('fleetctl', 'image', 'build', '/srv/app', '--name', 'app', '--version', 'v1')
    debian.run('fleetctl', 'rollout', 'start', '--layer', 'app', '--image', 'app:v1', '--min-healthy', '1s')
  }, 600_000)
  afterAll(async () => {
    await debian?.close()
    rmSync(out, { recursive: true, force: true })
  })

  test('keeps the program running when the daemon restarts, stops or is upgraded', () => {
    for (const verb of ['restart', 'stop', 'start']) debian.run('systemctl', verb, 'fleetd')
    debian.run('dpkg', '-i', '/root/fleetd.deb')
    expect(journal()).toEqual(['start'])
  }, 120_000)

  test('a reboot drains and stops the app before the network goes down, and starts the app after boot', async () => {
    await debian.reboot()
    await eventually('the service to return', () => weight() === 5)
    expect(journal()).toEqual(['start', 'drain', 'stop', 'network-down', 'start', 'undrain'])
  }, 180_000)
})
