// `npm run demo` runs five daemons on one machine. It shows peer-to-peer image distribution, a rolling update under
// load, the automatic rollback of a bad image, and a daemon killed during its own update. Every figure in the table is
// measured in the run, and the exit code is 0 only if every check passes.

import { randomBytes } from 'node:crypto'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import Table from 'cli-table3'
import pc from 'picocolors'
import { type Daemon, sandbox } from '../support/daemons.ts'
import { getJson, membersAt } from '../support/http.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { answersOf, startClient } from './client.ts'

const NODES = 5
const K = 2
const MIN_HEALTHY = '2s'
const DEADLINE = '8s'

interface Status {
  phase: string
  generation: number
  ok: number
  failed: number
  reason: string
  permits: { token: number; node: string; since: string | number }[]
}
interface ImagePeer {
  node: string
  name?: string
  bytes: number
}

const rows: { what: string; saw: string; wanted: string; held: boolean }[] = []
const record = (what: string, saw: string, wanted: string, held: boolean): void => {
  rows.push({ what, saw, wanted, held })
  process.stdout.write(`  ${held ? pc.green('ok') : pc.red('NO')}  ${what}: ${saw}\n`)
}
const act = (title: string): void => void process.stdout.write(`\n${pc.bold(title)}\n`)
const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`
const mib = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`

const box = await sandbox()
try {
  await story()
} finally {
  await box.close()
}
print()
process.exit(rows.every(row => row.held) ? 0 : 1)

async function story(): Promise<void> {
  const ports = await Promise.all(Array.from({ length: NODES }, freePort))
  act(`1. ${NODES} daemons find each other`)
  const began = performance.now()
  const daemons = await box.fleet(NODES, index => ({
    group: 'web',
    zone: `rack${index % 2}`,
    flags: ['--tag', `port=${ports[index]}`],
  }))
  const [first] = daemons as [Daemon, ...Daemon[]]
  const up = performance.now()
  await eventually('all to see all alive', async () => {
    const views = await Promise.all(daemons.map(membersAt))
    return views.every(view => view.filter(member => member.status === 'alive').length === NODES)
  })
  record(
    'members converged',
    `${NODES} of ${NODES} at every node, ${seconds(performance.now() - up)} after the last start (${seconds(up - began)} to start them)`,
    'on every host',
    true,
  )

  await writeReleases()

  act('2. v1 everywhere: one node is given the image, all get it from each other')
  await deploy(first, 'v1')
  const bodies = await answersOf(ports)
  record(
    'v1 answers',
    bodies.join(' '),
    'v1 on every host',
    bodies.every(body => body === 'v1'),
  )

  await imageBytes(daemons, 'shop:v1', 'all of it')

  act(`3. v2 rolled out under load, at most ${K} down`)
  const client = startClient(ports, K)
  await eventually('the client to be under way', () => client.tally.requests > 50)
  client.reset()
  const v2Began = performance.now()
  await deploy(first, 'v2')
  const v2 = client.reset()
  record(
    'v2 rollout',
    `${seconds(performance.now() - v2Began)}, ${v2.requests} requests, ${[...v2.answers].map(([body, count]) => `${body} ${count}`).join(', ')}`,
    'v2 on every host',
    (await answersOf(ports)).every(body => body === 'v2'),
  )
  record('most down at once during v2', String(v2.maxDown), `at most ${K}`, v2.maxDown <= K)
  record(
    'failed requests during v2',
    `${v2.failed} (${v2.firstFailures} needed the one retry, at ${K} other hosts)`,
    '0',
    v2.failed === 0,
  )
  await imageBytes(daemons, 'shop:v2', 'the rest it had from v1')

  act('4. v3 answers 500: its canary fails, and it is rolled back automatically')
  const v3Began = performance.now()
  await deploy(first, 'v3', '--detach')
  let detected = Number.NaN
  await eventually(
    'v3 to be undone',
    async () => {
      const status = await getJson<Status>(first, '/v1/rollouts/web')
      if (
        Number.isNaN(detected) &&
        (status.failed > 0 || status.phase === 'reversing' || status.phase === 'rolled-back')
      )
        detected = performance.now()
      return status.phase === 'rolled-back'
    },
    { seconds: 90, everyMs: 250 },
  )
  const undone = performance.now()
  const v3 = client.reset()
  record(
    'v3 detected and undone',
    `detected after ${seconds(detected - v3Began)} (deadline ${DEADLINE}), undone ${seconds(undone - detected)} later`,
    'rolled back',
    true,
  )
  record('nodes that v3 touched', `most down at once ${v3.maxDown}`, 'only the canary', v3.maxDown <= 1)
  record('failed requests during v3', String(v3.failed), '0', v3.failed === 0)
  const after = await answersOf(ports)
  record(
    'after the undo',
    after.join(' '),
    'v2 on every host',
    after.every(body => body === 'v2'),
  )

  act('5. back to v1, and a daemon is killed with -9 while it holds a permit')
  const [victim] = await Promise.all([killNextHolder(daemons.slice(1)), run(first, 'rollback', 'shop', '--detach')])
  await eventually('the killed node to be seen as failed', async () => {
    const members = await membersAt(first)
    return members.some(member => member.name === victim.daemon.name && member.status === 'failed')
  })
  const whileDown = await first.json<Status>('rollout', 'status', '--group', 'web')
  const kept = whileDown.permits.find(permit => permit.token === victim.token)
  record(
    'permit of the killed node',
    kept ? `token ${victim.token} still held while it is down` : `token ${victim.token} is gone`,
    'it never expires',
    kept !== undefined,
  )
  const revived = await victim.daemon.restart()
  const tokens = new Set<number>([victim.token])
  await eventually(
    'the rollout to be done',
    async () => {
      const status = await getJson<Status>(first, '/v1/rollouts/web')
      for (const permit of status.permits) if (permit.node === kept?.node) tokens.add(permit.token)
      return status.phase === 'done'
    },
    { seconds: 90, everyMs: 250 },
  )
  const resumed = revived.log().includes(`"token":${victim.token}`)
  record(
    'the killed node finished',
    `under token ${[...tokens].join(', ')}${resumed ? ', as its log says' : ''}`,
    'its old permit and no other',
    tokens.size === 1 && resumed,
  )
  const last = client.reset()
  const end = await answersOf(ports)
  record(
    'v1 again',
    `${end.join(' ')}, most down at once ${last.maxDown}`,
    `v1 on every host, at most ${K} down`,
    end.every(body => body === 'v1') && last.maxDown <= K,
  )
  await client.stop()
}

/**
 * Kills the next daemon that begins its update. Watches the logs rather than fleetctl, because on a busy machine a host
 * can finish updating before fleetctl lists its permit.
 */
async function killNextHolder(daemons: readonly Daemon[]): Promise<{ daemon: Daemon; token: number }> {
  const offsets = daemons.map(daemon => daemon.log().length)
  // Wait for the disrupt-begin event, by which time the permit is on disk. A daemon killed earlier would release its
  // permit after restarting and request a new one.
  const holders = () =>
    daemons.flatMap((daemon, at) => {
      const begun = /"token":(\d+),"event":"disrupt-begin"/.exec(daemon.log().slice(offsets[at]))
      return begun === null ? [] : [{ daemon, token: Number(begun[1]) }]
    })
  const holder = await eventually('a host to begin its update', () => holders()[0], { seconds: 60, everyMs: 10 })
  holder.daemon.kill('SIGKILL')
  await holder.daemon.exited()
  return holder
}

async function run(through: Daemon, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await through.ctl('--timeout', '120s', ...args)
  if (code !== 0) throw new Error(`fleetctl ${args.join(' ')} exited with ${code}: ${stderr}${stdout}`)
}

function deploy(through: Daemon, version: string, ...flags: string[]): Promise<void> {
  return run(through, 'deploy', join(box.dir, 'shop', version), '--version', version, ...flags)
}

/**
 * Writes three versions of the shop app. Each has 8 MiB of assets, of which 6 MiB are the same in all versions. The app
 * takes its port from a host tag.
 */
async function writeReleases(): Promise<void> {
  const shared = randomBytes(6 * 2 ** 20)
  for (const version of ['v1', 'v2', 'v3']) {
    const dir = join(box.dir, 'shop', version)
    await cp(join(import.meta.dirname, 'app', version), dir, { recursive: true })
    await writeFile(join(dir, 'assets.bin'), Buffer.concat([shared, randomBytes(2 * 2 ** 20)]))
    await writeFile(
      join(dir, 'deploy.yaml'),
      `name: shop
group: web
source: .
run:
  command: node server.js
  env: { PORT: "\${FLEET_TAG_PORT}" }
  checks:
    - { http: "http://127.0.0.1:\${FLEET_TAG_PORT}/", interval: 500ms }
rollout:
  strategy: ${version === 'v3' ? 'canary' : 'rolling'}
  maxUnavailable: ${K}
  minHealthy: ${MIN_HEALTHY}
  deadline: ${DEADLINE}
`,
    )
  }
}

async function imageBytes(daemons: readonly Daemon[], image: string, note: string): Promise<void> {
  for (const daemon of daemons.slice(1)) {
    const { peers } = await daemon.json<{ peers: ImagePeer[] }>('image', 'peers', image)
    const from = peers.filter(peer => peer.bytes > 0)
    const total = from.reduce((sum, peer) => sum + peer.bytes, 0)
    record(
      `image bytes of ${image} at ${daemon.name}`,
      `${mib(total)} from ${from.length} ${from.length === 1 ? 'peer' : 'peers'} (${note})`,
      'some from peers',
      total > 0,
    )
  }
}

function print(): void {
  const table = new Table({ head: ['what', 'seen', 'wanted', ''], style: { head: [], border: [] } })
  for (const row of rows) table.push([row.what, row.saw, row.wanted, row.held ? 'held' : 'DID NOT HOLD'])
  process.stdout.write(`\n${table.toString()}\n`)
}
