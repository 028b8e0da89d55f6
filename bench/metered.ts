// Measures the traffic of an idle device behind NAT, with `--metered` and on release 0.3, and how soon it then serves a
// deploy. It needs root. `--settle 120`, `--window 1440` (in seconds), `--others 3` for the further devices.
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildRelease, V0_3 } from '../test/compat/old-build.ts'
import { operator } from '../test/compat/support.ts'
import { natSite } from '../test/netns/nat-site.ts'
import { hostsOn, on } from '../test/netns/support.ts'
import { deployOf } from '../test/process/apps/support.ts'
import { untilAlive } from '../test/process/deploy/fleet.ts'
import { type Daemon, sandbox } from '../test/support/daemons.ts'
import { membersAt } from '../test/support/http.ts'
import { createWorld, type Host } from '../test/support/netns.ts'
import { eventually } from '../test/support/wait.ts'
import { type Build, CURRENT } from './builds.ts'
import { type Figure, report } from './report.ts'
import { stopwatch } from './usage.ts'

const { values } = parseArgs({
  options: {
    settle: { type: 'string', default: '120' },
    window: { type: 'string', default: '1440' },
    others: { type: 'string', default: '3' },
  },
})
const [SETTLE_SECONDS, WINDOW_SECONDS, OTHERS] = [Number(values.settle), Number(values.window), Number(values.others)]
const SERVERS = 3
const MONTH_SECONDS = 30 * 86_400
const TARGET = { megabytes: 30, seconds: 60 }
const ETHERNET_HEADER_BYTES = 14

await buildRelease(V0_3)
const released: Build = { ...V0_3, name: V0_3.commit.slice(0, 7) }
const [old, current] = await Promise.all([measure(released, []), measure(CURRENT, ['--metered'])])
const figure = (what: string, key: keyof typeof TARGET, unit: string): Figure[] => [
  { what: `${released.name}: ${what}`, value: old[key], unit },
  {
    what: `fleetd: ${what}`,
    value: current[key],
    unit,
    target: `at most ${TARGET[key]}`,
    held: current[key] <= TARGET[key],
  },
]
report('metered', [
  ...figure('idle traffic', 'megabytes', 'MB a month'),
  ...figure('from a deploy until it runs', 'seconds', 's'),
])

async function measure(build: Build, deviceFlags: readonly string[]): Promise<typeof TARGET> {
  const [box, world] = [await sandbox(), createWorld()]
  try {
    const wan = world.lan()
    const flags = ['--profile', 'lan', '--log-level', 'info']
    const hosts = hostsOn(world, wan, SERVERS)
    const servers = await box.fleet(SERVERS, at => ({ ...on(hosts[at]!), program: build.fleetd, flags }))
    const fleetctl = operator(build.fleetctl, box, servers[0]!)
    const sites = Array.from({ length: 1 + OTHERS }, (_, at) => natSite(world, wan, SERVERS + at, [`device${at}`]))
    const devices: Daemon[] = []
    for (const [
      at,
      {
        hosts: [host],
      },
    ] of sites.entries()) {
      const { token } = await fleetctl.json<{ token: string }>('invite', '--group', at === 0 ? 'web' : 'others')
      const options = { program: build.fleetd, class: 'intermittent', mdns: true, flags: [...flags, ...deviceFlags] }
      devices.push(await box.start({ ...on(host!), ...options, join: [token] }))
    }
    await untilAlive(servers[0]!, SERVERS + devices.length)
    await fleetctl.json(...deployOf(box, 'menu', 'v1', { check: 'true' }))

    const [measured] = sites[0]!.hosts
    await sleep(SETTLE_SECONDS * 1_000)
    const before = ipBytesOf(measured!)
    await sleep(WINDOW_SECONDS * 1_000)
    const megabytes = ((ipBytesOf(measured!) - before) * (MONTH_SECONDS / WINDOW_SECONDS)) / 1e6

    const elapsed = stopwatch()
    await fleetctl.json(...deployOf(box, 'menu', 'v2', { check: 'true' }), '--detach')
    const runs = async (): Promise<boolean> =>
      (await membersAt(devices[0]!))
        .flatMap(({ layers }) => layers)
        .some(({ version, state }) => version === 'menu:v2' && state === 'running')
    await eventually('the device to run v2', runs, { seconds: 300 })
    return { megabytes, seconds: elapsed().seconds }
  } finally {
    await box.close()
    world.close()
  }
}

/** Counts both directions as a carrier would: with IP and TCP headers, but without Ethernet's. */
function ipBytesOf(host: Host): number {
  const [{ stats64 }] = JSON.parse(host.run('ip', '-json', '-statistics', 'link', 'show', 'eth0'))
  return stats64.rx.bytes + stats64.tx.bytes - ETHERNET_HEADER_BYTES * (stats64.rx.packets + stats64.tx.packets)
}
