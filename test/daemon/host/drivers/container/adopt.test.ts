import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createDriver, type Driver } from '../../../../../daemon/host/drivers/index.ts'
import { seededRandom } from '../../../../../protocol/index.ts'
import { Layout, writeFiles } from '../../../../support/containers.ts'
import { hostIn, image, type Lab, lab, never, node, quiet } from '../support.ts'

const SUBNET = '10.48.1.16'

/** Its containers do nothing until they are stopped. */
const FAKE_DOCKER = `#!/bin/sh
PATH=/usr/bin:/bin; bin=$(dirname "$0")
case $1 in
  info) echo '{ "ServerVersion": "28.2.2", "NCPU": 2 }' ;;
  run) echo $$ >>"$bin/started"; exec sleep 60 ;;
  stop) kill $(cat "$bin/started") ;;
esac`

const RUN = {
  network: 'private',
  order: 'start-first',
  usesFleetPort: true,
  ports: ['8080:80', '${FLEET_ADDRESS}:8443:443', '${FLEET_PORT}:9000'],
}

let place: Lab
let driver: Driver

async function startDriver(overrides: object = {}): Promise<void> {
  const { directory } = place
  const network = {
    verify: async () => undefined,
    attach: async () => SUBNET,
    subnetOf: () => SUBNET,
    subnets: () => [SUBNET],
    retain: async () => undefined,
  }
  const manifestOf = () => ({ kind: 'oci', release: { run: RUN, secrets: {} } })
  const host = { ...hostIn(directory), manifestOf, network, ingress: {}, ...overrides }
  driver = createDriver(undefined, { layer: 'app', directory, node, random: seededRandom(7), log: quiet, host })
  await driver.start()
}

const starts = (): string[] => readFileSync(join(place.directory, 'bin/started'), 'utf8').trim().split('\n')

beforeEach(async () => {
  place = lab()
  mkdirSync(join(place.directory, 'bin'))
  writeFileSync(join(place.directory, 'bin/docker'), FAKE_DOCKER, { mode: 0o755 })
  writeFileSync(join(place.directory, 'bin/podman'), '#!/bin/sh\nexit 1', { mode: 0o755 })
  vi.stubEnv('PATH', `${join(place.directory, 'bin')}:${process.env.PATH}`)
  await startDriver()
  const layout = new Layout()
  const files = layout.files(layout.index([await layout.image([{ a: '1' }])]))
  await driver.stage({ digest: image('v1') }, slot => writeFiles(slot, files), never)
  await driver.flip(image('v1'), never)
  await expect.poll(starts).toHaveLength(1)
})
afterEach(async () => {
  await driver.stop({ leaveRunning: true })
  await place.close()
  vi.unstubAllEnvs()
})

test.for([
  ['as usual', {}],
  [
    'without its secrets',
    { secrets: { resolve: () => Promise.reject(new Error('no peer has them')), redact: String } },
  ],
] as const)('a container that is adopted %s keeps its published ports', async ([, overrides]) => {
  const before = driver.settings().privateInstances
  expect(before).toMatchObject([{ forwards: [{ first: 8080 }, { host: '127.0.0.1', first: 8443 }, { target: 9000 }] }])
  for (let restart = 0; restart < 2; restart++) {
    await driver.stop({ leaveRunning: true })
    await startDriver(overrides)
    expect(driver.settings().privateInstances).toEqual(before)
  }
  expect(starts()).toHaveLength(1)
})
