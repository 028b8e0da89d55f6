// Measures the private network: its speed beside plain WireGuard, how soon a stopped instance loses its connections, and
// the event loop of a daemon in a large group.
// `npm run bench -- network [--rounds 15] [--stops 5] [--hosts 1000] [--only speed|stops|scale] [--profiles DIR]`
import { once } from 'node:events'
import { join, resolve } from 'node:path'
import { json } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { SITE_NEEDS, Site } from '../test/netns/private-network/site.ts'
import { allSeeAlive } from '../test/netns/support.ts'
import { spawnWithin } from '../test/support/isolated-host.ts'
import { unmet } from '../test/support/needs.ts'
import { measureSpeed } from './network/speed.ts'
import { measureStops } from './network/stops.ts'
import { type Figure, report } from './report.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '15' },
    stops: { type: 'string', default: '5' },
    hosts: { type: 'string', default: '1000' },
    /** Prints the figures of one part, and leaves the stored results as they are. */
    only: { type: 'string' },
    /** Where to write a CPU profile of the daemon in the large group. */
    profiles: { type: 'string' },
  },
})

const PARTS: Readonly<Record<string, (site: Site) => Promise<Figure[]>>> = {
  async speed(site) {
    await startFleet(site, ['docker', 'docker'])
    return measureSpeed(site, Number(values.rounds))
  },
  async stops(site) {
    await startFleet(site, ['docker', 'docker', 'podman'])
    return measureStops(site, Number(values.stops))
  },
  /** The mock members reach the daemon over loopback, so this part runs inside the host. */
  async scale(site) {
    const { within } = await site.plug('large', 'program')
    const script = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'network/scale.ts')]
    const profiles = values.profiles === undefined ? [] : [`SCALE_PROFILES=${resolve(values.profiles)}`]
    const child = spawnWithin(within, 'env', '--chdir', process.cwd(), ...profiles, ...script, values.hosts)
    const [figures] = await Promise.all([json(child.stdout!), once(child, 'exit')])
    return figures as Figure[]
  },
}

async function startFleet(site: Site, engines: readonly ('docker' | 'podman')[]): Promise<void> {
  const flags = ['--profile', 'lan', '--log-level', 'info']
  for (const [at, engine] of engines.entries()) await site.join(await site.plug(`${engine}${at}`, engine), { flags })
  await allSeeAlive(site.machines.map(({ daemon }) => daemon))
}

const missing = unmet(...SITE_NEEDS, 'iperf3', 'sockperf')
if (missing !== undefined) throw new Error(`bench network needs ${missing}`)
if (values.only !== undefined && !(values.only in PARTS))
  throw new Error(`there is no part ${values.only}; choose one of ${Object.keys(PARTS).join(', ')}`)
const figures: Figure[] = []
for (const name of values.only === undefined ? Object.keys(PARTS) : [values.only]) {
  const site = await Site.create()
  figures.push(...(await PARTS[name]!(site).finally(() => site.close())))
}
if (values.only === undefined) report('network', figures)
else console.table(figures)
