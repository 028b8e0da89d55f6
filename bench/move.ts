// Compares how long a move stops an app with two passes of rsync over TCP, which have the stop between them. The app
// changes 1 % of its data as it stops, so both last passes have the same work. `--mib` is the size of the data.
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { dataOf, succeeds } from '../test/process/data/support.ts'
import { deploy, webFleet, writeFiles } from '../test/process/deploy/fleet.ts'
import { appView } from '../test/process/placement/support.ts'
import { type Daemon, sandbox } from '../test/support/daemons.ts'
import { freePort } from '../test/support/ports.ts'
import { eventually } from '../test/support/wait.ts'
import { median, report } from './report.ts'
import { residentMb } from './usage.ts'

const MIB = 1024 * 1024
const FILE_MIB = 16
/** A file is read again in the last pass until it has been still for two seconds. */
const SETTLE_MS = 2_500
const MAX_RATIO = 1.5

const { values } = parseArgs({
  options: { mib: { type: 'string', default: '2048' }, rounds: { type: 'string', default: '3' } },
})
const [mib, rounds] = [Number(values.mib), Number(values.rounds)]
const files = Math.ceil(mib / FILE_MIB)

/** Notes when it starts and when it has stopped. */
const APP = `
const fs = require('node:fs'), { randomBytes, randomInt } = require('node:crypto')
process.chdir(process.env.FLEET_DATA)
process.on('SIGTERM', () => {
  for (let done = 0; done < ${mib / 100}; done++)
    fs.writeSync(fs.openSync('large-' + randomInt(${files}), 'r+'), randomBytes(${MIB}), 0, ${MIB}, randomInt(${FILE_MIB}) * ${MIB})
  fs.writeFileSync('stopped', String(Date.now()))
  process.exit()
})
fs.writeFileSync('started', String(Date.now()))
console.log('started')
setInterval(() => {}, 60_000)`

const downtimeIn = (data: string): number =>
  (Number(readFileSync(join(data, 'started'))) - Number(readFileSync(join(data, 'stopped')))) / 1000

function settle(): Promise<void> {
  execFileSync('sync')
  return sleep(SETTLE_MS)
}

const box = await sandbox()
const [source, port] = [writeFiles(join(box.dir, 'app'), { 'app.cjs': APP }), await freePort()]
const [plain, copy] = [join(box.dir, 'plain'), join(box.dir, 'copy')]
writeFileSync(
  join(box.dir, 'rsyncd.conf'),
  `[copy]\npath = ${copy}\nread only = no\nuse chroot = no\nuid = ${process.getuid!()}\n`,
)
const rsyncd = spawn(
  'rsync',
  ['--daemon', '--no-detach', '--address=127.0.0.1', `--port=${port}`, `--config=${box.dir}/rsyncd.conf`],
  { stdio: 'ignore' },
)

async function startApp(data: string): Promise<ReturnType<typeof spawn>> {
  const child = spawn(process.execPath, [join(source, 'app.cjs')], { env: { FLEET_DATA: data } })
  await once(child.stdout, 'data')
  return child
}

async function withRsync(): Promise<number> {
  const pass = (): unknown =>
    execFileSync('rsync', ['-aHS', '--inplace', '--delete', `${plain}/`, `rsync://127.0.0.1:${port}/copy`])
  mkdirSync(copy)
  const app = await startApp(plain)
  pass()
  await settle()
  app.kill('SIGTERM')
  await once(app, 'exit')
  pass()
  ;(await startApp(copy)).kill('SIGKILL')
  const seconds = downtimeIn(copy)
  rmSync(copy, { recursive: true })
  return seconds
}

async function withFleetd(hosts: readonly Daemon[], to: number): Promise<number> {
  await settle()
  await succeeds(hosts[0]!, 'move', 'app', '--to', `n${to}`)
  rmSync(dataOf(hosts[1 - to]!, '.aside'), { recursive: true, force: true })
  return downtimeIn(dataOf(hosts[to]!, 'app'))
}

try {
  const hosts = await webFleet(box, 2)
  const run = { command: [process.execPath, 'app.cjs'] }
  await deploy(hosts[0], source, { name: 'app', group: 'web', run, placement: { hosts: ['n0'], failover: 'never' } })
  mkdirSync(plain)
  for (let at = 0; at < files; at++) {
    const content = randomBytes(FILE_MIB * MIB)
    for (const data of [plain, dataOf(hosts[0], 'app')]) writeFileSync(join(data, `large-${at}`), content)
  }
  // The app may run as another user.
  execFileSync('chmod', ['-R', 'a+w', ...readdirSync(plain).map(name => dataOf(hosts[0], 'app', name))])
  await eventually('the data to be known', async () => (await appView(hosts[0], 'app')).data)
  const samples: { fleetd: number; rsync: number }[] = []
  for (let round = 1; round <= rounds; round++)
    samples.push({ rsync: await withRsync(), fleetd: await withFleetd(hosts, round % 2) })
  const ratio = median(samples.map(({ fleetd, rsync }) => fleetd / rsync))
  report('move', [
    { what: 'downtime: fleetd', value: median(samples.map(({ fleetd }) => fleetd)), unit: 's' },
    { what: 'downtime: rsync', value: median(samples.map(({ rsync }) => rsync)), unit: 's' },
    {
      what: 'downtime: fleetd / rsync',
      value: ratio,
      unit: 'x',
      target: `at most ${MAX_RATIO}`,
      held: ratio <= MAX_RATIO,
    },
    {
      what: "a daemon's peak memory",
      value: Math.max(...hosts.map(({ process }) => residentMb(process.pid!, 'VmHWM'))),
      unit: 'MB',
    },
  ])
} finally {
  rsyncd.kill()
  await box.close()
}
