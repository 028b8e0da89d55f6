// Compares fleetd with Nomad at one fleet size. bench/nomad.ts runs this script in new network and pid namespaces.
import { setTimeout as sleep } from 'node:timers/promises'
import { sandbox } from '../../test/support/daemons.ts'
import { type Figure, report } from '../report.ts'
import { mean } from '../usage.ts'
import { startFleetd } from './fleetd.ts'
import { startNomad } from './nomad.ts'
import type { Contender, Setting } from './setting.ts'

/** How long to keep measuring after the deploy command returns, to include cleanup of the old version. */
const AFTERMATH_MS = 3_000
const MAX_CPU_RATIO = 1.5

interface Usage {
  readonly seconds: number
  /** The mean CPU time per host. */
  readonly hostCpuSeconds: number
  readonly serverCpuSeconds: number
}
type Pair = readonly [fleetd: Usage, nomad: Usage]
type Aim = (ours: number, theirs: number) => Pick<Figure, 'target' | 'held'>

const {
  setting,
  nomad: installed,
  cgroups,
} = JSON.parse(process.argv[2]!) as {
  setting: Setting
  nomad: string
  cgroups: string
}
const hostPercent = ({ hostCpuSeconds, seconds }: Usage): number => (100 * hostCpuSeconds) / seconds
const serverPercent = ({ serverCpuSeconds, seconds }: Usage): number => (100 * serverCpuSeconds) / seconds
const say = (text: string): void => void process.stderr.write(`${new Date().toISOString()} ${text}\n`)

const box = await sandbox()
try {
  const nomad = await startNomad(installed, box.dir, cgroups, setting)
  const fleetd = await startFleetd(box, cgroups, setting)
  const atRest = (seconds: number): Promise<Pair> =>
    Promise.all([measure(fleetd, () => sleep(seconds * 1_000)), measure(nomad, () => sleep(seconds * 1_000))])

  say(`${setting.hosts} hosts each of ${fleetd.name} and ${nomad.name} are ready`)
  await sleep(setting.settleSeconds * 1_000)
  const idle = await atRest(setting.windowSeconds)
  say(`idle: ${idle.map(usage => hostPercent(usage).toFixed(3)).join(' and ')} % of a core; deploying`)
  await Promise.all([fleetd.deploy('v1'), nomad.deploy('v1')])
  await sleep(AFTERMATH_MS)
  const updates: Pair = [await update(fleetd, 'v2'), await update(nomad, 'v2')]
  const serving = await atRest(setting.windowSeconds / 4)

  const row = (what: string, unit: string, pair: Pair, of: (usage: Usage) => number, aim?: Aim): Figure[] => [
    { what: `${what}: ${fleetd.name}`, value: of(pair[0]), unit, ...aim?.(of(pair[0]), of(pair[1])) },
    { what: `${what}: ${nomad.name}`, value: of(pair[1]), unit },
  ]
  report(`nomad-${setting.hosts}`, [
    ...row('update, time', 's', updates, ({ seconds }) => seconds, sooner),
    ...row('update, CPU time of a host', 's', updates, ({ hostCpuSeconds }) => hostCpuSeconds, atMost(MAX_CPU_RATIO)),
    { what: `update, CPU time of the server: ${nomad.name}`, value: updates[1].serverCpuSeconds, unit: 's' },
    ...row('idle, CPU of a host', '% of a core', idle, hostPercent, atMost(1)),
    { what: `idle, CPU of the server: ${nomad.name}`, value: serverPercent(idle[1]), unit: '% of a core' },
    ...row('running and checking the app, CPU of a host', '% of a core', serving, hostPercent),
  ])
} finally {
  await box.close()
}

function sooner(ours: number, theirs: number): ReturnType<Aim> {
  return { target: "less than Nomad's", held: ours < theirs }
}

function atMost(ratio: number): Aim {
  const target = ratio === 1 ? "at most Nomad's" : `at most ${ratio} times Nomad's`
  return (ours, theirs) => ({ target, held: ours <= ratio * theirs })
}

async function update(contender: Contender, version: string): Promise<Usage> {
  const usage = await measure(contender, () => contender.deploy(version), AFTERMATH_MS)
  const served = await Promise.all((await contender.urls()).map(async url => (await fetch(url)).text()))
  if (served.length !== setting.hosts || served.some(each => each !== version))
    throw new Error(`after its update to ${version}, the hosts of ${contender.name} serve ${served.join(', ')}`)
  return usage
}

async function measure({ hosts, server }: Contender, work: () => Promise<void>, aftermathMs = 0): Promise<Usage> {
  const used = () => ({ host: mean(hosts.map(host => host.cpuSeconds())), server: server?.cpuSeconds() ?? 0 })
  const [before, began] = [used(), performance.now()]
  await work()
  const seconds = (performance.now() - began) / 1_000
  await sleep(aftermathMs)
  const after = used()
  return { seconds, hostCpuSeconds: after.host - before.host, serverCpuSeconds: after.server - before.server }
}
