// Writes docs/benchmarks.md from bench/results. With --check, it writes nothing and fails if the page is out of date.
import { readFileSync, writeFileSync } from 'node:fs'
import type { Figure } from '../bench/report.ts'
import type { Run } from '../bench/sim/plot.ts'

const PAGE = 'docs/benchmarks.md'

type Quantity = Pick<Figure, 'value' | 'unit'>

interface Comparison {
  readonly title: string
  readonly sentence: string
  readonly ours: Quantity
  readonly peer: string
  readonly theirs: Quantity
  /** The arguments of `npm run bench`. */
  readonly command: string
  readonly isHigherBetter?: boolean
}

/** The machines of all results that the page uses. */
const machines = new Set<string>()

const read = <T>(file: string): T => JSON.parse(readFileSync(`bench/results/${file}.json`, 'utf8')) as T

function find(figures: readonly Figure[], what: string, file: string): Quantity {
  const found = figures.find(each => each.what === what)
  if (found === undefined)
    throw new Error(`bench/results/${file}.json has no "${what}"; update packaging/benchmarks.ts`)
  return found
}

function figure(file: string, what: string): Quantity {
  const { hardware, node, figures } = read<{ hardware: string; node: string; figures: Figure[] }>(file)
  // Some virtual machines report the same processor without its clock rate.
  machines.add(`${hardware.replaceAll(/\(R\)| Processor| @.*/g, '')} with Node ${node.slice(1)}`)
  return find(figures, what, file)
}

function simulated(nodes: number, what: string): Quantity {
  const runs = read<{ runs: Run[] }>('sim').runs.filter(run => run.nodes === nodes)
  const figures = runs.flatMap(run => run.figures)
  return find(figures, what, 'sim')
}

const swarm = (what: string): Quantity => figure('swarm-16', `64 MiB to 16 at 8 Mbit/s: ${what}`)
/** The swarm's times are stored as multiples of the least time that its links allow. */
const swarmTime = (what: string): Quantity => ({ value: swarm(what).value * swarm('the limit T*').value, unit: 's' })
const system = (what: string): Quantity =>
  figure('delta-system', `libssl3 3.0.20-1~deb12u2 to 3.0.22-1~deb12u2: ${what}`)
const typescript = (what: string): Quantity => figure('delta-real', `typescript 5.8.3 to 5.9.2: ${what}`)

const format = ({ value, unit }: Quantity): string =>
  `${Number(value >= 100 ? value.toFixed(0) : value.toPrecision(2)).toLocaleString('en-US')} ${unit}`.trim()

function withSerf(count: number, what: string): Omit<Comparison, 'title' | 'sentence'> {
  const [ours, theirs] = [figure(`serf-${count}`, `${what}, fleetd`), figure(`serf-${count}`, `${what}, serf`)]
  return { ours, peer: 'Serf', theirs, command: `serf --count ${count}` }
}

function withNomad(what: string): Omit<Comparison, 'title' | 'sentence'> {
  const [ours, theirs] = [figure('nomad-10', `${what}: fleetd`), figure('nomad-10', `${what}: Nomad 1.11.3`)]
  return { ours, peer: 'Nomad', theirs, command: 'nomad --hosts 10' }
}

const MEMBERSHIP: readonly Comparison[] = [
  {
    title: 'Detecting a crash',
    sentence: 'One of 50 daemons is killed, and all others must mark it as failed.',
    ...withSerf(50, 'kill -9 detected by every member, mean'),
  },
  {
    title: 'Detecting a lost host',
    sentence: 'One of 50 hosts drops all packets, and all others must mark it as failed.',
    ...withSerf(50, 'silent host detected by every member, mean'),
  },
  {
    title: 'False failures',
    sentence:
      'For five minutes, 20 members lose a fifth of their packets and some pause for up to 10 s; with 50 members ' +
      'the cores are overloaded, and fleetd has false failures too.',
    ...withSerf(20, 'false failures in 300 s of loss and stops'),
  },
  {
    title: 'Joining',
    sentence: 'The 50th daemon starts, and must know all members and be known to them.',
    ...withSerf(50, 'full membership after the last start'),
  },
  {
    title: 'Traffic of an idle device',
    sentence: 'It has one app, is behind NAT, and runs with `--metered`.',
    ours: figure('metered', 'fleetd: idle traffic'),
    peer: 'fleetd 0.3',
    theirs: figure('metered', 'b574fc8: idle traffic'),
    command: 'metered',
  },
  {
    title: 'Memory',
    sentence: 'This is the resident size of an idle daemon in a fleet of 50.',
    ...withSerf(50, 'resident memory, mean'),
  },
]

const ROLLOUT = '50 hosts, 5 at a time, each healthy for 30 s'
const DEPLOYS: readonly Comparison[] = [
  {
    title: 'Updating 10 hosts',
    sentence: 'A small web server is replaced on three hosts at a time, and must stay healthy for 2 s on each.',
    ...withNomad('update, time'),
  },
  {
    title: 'CPU time of a host in that update',
    sentence: "fleetd's hosts also take the upload and vote, while Nomad's server is not counted.",
    ...withNomad('update, CPU time of a host'),
  },
  {
    title: 'Updating 50 hosts',
    sentence:
      'Five hosts are replaced at a time and must stay healthy for 30 s, which accounts for 300 s of each time.',
    ours: figure('rollout-fleetd', ROLLOUT),
    peer: 'Ansible',
    theirs: figure('rollout-ansible', ROLLOUT),
    command: 'rollout',
  },
  {
    title: 'Changing one file of a large app',
    sentence: "rsync only copies this project's `node_modules`, while fleetd also verifies, starts and checks it.",
    ours: figure('deploy', 'one file changed: fleetd'),
    peer: 'rsync',
    theirs: figure('deploy', 'one file changed: rsync and sync'),
    command: 'deploy',
  },
]

const TRANSFERS: readonly Comparison[] = [
  {
    title: 'Bytes for a system update',
    sentence: `libssl is upgraded in a Debian image of ${format(system('whole image'))}.`,
    ours: system('fleetd'),
    peer: 'casync',
    theirs: system('casync'),
    command: 'delta system',
  },
  {
    title: 'Bytes for an app update',
    sentence: `TypeScript goes from 5.8.3 to 5.9.2, for which a zstd patch file is smaller still, at ${format(typescript('zstd'))}.`,
    ours: typescript('tree'),
    peer: 'rsync',
    theirs: typescript('rsync'),
    command: 'delta real',
  },
  {
    title: 'Sending 64 MiB to 16 hosts at 8 Mbit/s',
    sentence:
      `This is the median host's time; the last took ${format(swarmTime('fleetd, slowest receiver'))} with fleetd ` +
      `and ${format(swarmTime('aria2, slowest receiver'))} with aria2's BitTorrent.`,
    ours: swarmTime('fleetd, median receiver'),
    peer: 'aria2',
    theirs: swarmTime('aria2, median receiver'),
    command: 'swarm --receivers 16',
  },
  {
    title: 'Speed between two hosts',
    sentence: 'Both send over loopback, and fleetd also hashes and stores the data, on a CPU without SHA instructions.',
    ours: figure('stream', 'fleetd, verified and stored'),
    peer: "Node's HTTPS",
    theirs: figure('stream', 'node:https'),
    command: 'stream --mib 256 --rounds 3',
    isHigherBetter: true,
  },
  {
    title: 'Throughput of the private network',
    sentence: 'Two containers on two hosts are compared with two hosts that have no firewall, all with wireguard-go.',
    ours: figure('network', 'throughput: fleetd'),
    peer: 'WireGuard',
    theirs: figure('network', 'throughput: WireGuard'),
    command: 'network',
    isHigherBetter: true,
  },
  {
    title: 'Latency of the private network',
    sentence: 'This is the round trip of a small TCP message on the same paths.',
    ours: figure('network', 'latency: fleetd'),
    peer: 'WireGuard',
    theirs: figure('network', 'latency: WireGuard'),
    command: 'network',
  },
  {
    title: 'Pushing a container image',
    sentence: 'skopeo pushes a layer of 512 MiB to the registry.',
    ours: figure('oci', 'fleetd: push of 512 MiB'),
    peer: 'docker-registry',
    theirs: figure('oci', 'docker-registry: push of 512 MiB'),
    command: 'oci',
  },
]

function row({ title, sentence, ours, peer, theirs, command, isHigherBetter = false }: Comparison): string {
  const winner = ours.value > theirs.value === isHigherBetter ? ours : theirs
  const cell = (quantity: Quantity): string => (quantity === winner ? `**${format(quantity)}**` : format(quantity))
  return `| **${title}.** ${sentence} | ${cell(ours)} | ${peer}: ${cell(theirs)} | \`${command}\` |`
}

const table = (comparisons: readonly Comparison[]): string =>
  ['| Comparison | fleetd | Peer | Benchmark |', '|---|---|---|---|', ...comparisons.map(row)].join('\n')

const DATA: readonly Comparison[] = [
  {
    title: 'A snapshot',
    sentence: `1 % of 2 GiB has changed. The app is paused for ${format(figure('data', 'snapshot: pause'))}, and restic alone takes no consistent copy.`,
    ours: figure('data', 'snapshot: fleetd'),
    peer: 'restic',
    theirs: figure('data', 'snapshot: restic'),
    command: 'data',
  },
  {
    title: 'Downtime in a move',
    sentence: '1 % of 2 GiB changes between the first pass and the stop.',
    ours: figure('move', 'downtime: fleetd'),
    peer: 'rsync',
    theirs: figure('move', 'downtime: rsync'),
    command: 'move',
  },
]

const FLEET_SIZES = `| Size | Result | Benchmark |
|---|---|---|
| 15 apps on one host | Measuring them takes ${format(figure('metering', '15 apps: CPU'))}, and adds ${format(figure('metering', 'gossip meanwhile'))} to the gossip. | \`metering\` |
| 100 real daemons | A deploy to all of them takes ${format(figure('fleet', '100 hosts: deploy, time'))}, limited by the shared cores, and with longer probe timeouts. | \`fleet\` |
| One real daemon among 4,096 mock members | It peaks at ${format(figure('scale', '4096 members: peak memory'))} as the only voter of a rollout to all of them. | \`scale\` |
| One real daemon on a private network of 1,000 mock hosts | With 5,000 instances, a change blocks it for at most ${format(figure('network', '1000 hosts: longest block, while instances change'))}, and is in the kernel within ${format(figure('network', '1000 hosts: until a withdrawn instance is out of the rules, worst'))}. | \`network\` |
| 4,096 simulated hosts | A rollout to a quarter at a time, each healthy for 30 s, takes ${format(figure('rollout-largest', '4096 simulated hosts, 1024 at a time, each healthy for 30 s'))} without the image's transfer. | \`rollout --only largest\` |
| 10,000 simulated members | All detect a crash within ${format(simulated(10_000, 'one killed, detected by every member'))}, with no limit on CPU or bandwidth. | \`sim\` |`

const page = `# Benchmarks

fleetd detects failures sooner than Serf, finishes rolling updates sooner than Nomad and Ansible, and sends fewer bytes
than rsync and casync. It needs more memory and CPU time for that, joins more slowly, and is slower on fast links.

All hosts of a benchmark shared ${[...machines].join(', or ')}.
Each comparison is from one run that measured both programs, so trust the ratios more than the times. The better figure
is bold. To repeat one, put its last column after \`npm run bench --\`, as in \`npm run bench -- oci\`.
[The methods](../bench/README.md) and [all results](../bench/results) are beside the benchmarks' code.

## Membership

${table(MEMBERSHIP)}

## Deploys

${table(DEPLOYS)}

## Transfers

${table(TRANSFERS)}

## Data

${table(DATA)}

## Fleet sizes

These have no peer. The simulators run fleetd's own state machines in virtual time.

${FLEET_SIZES}
`

if (!process.argv.includes('--check')) writeFileSync(PAGE, page)
else if (readFileSync(PAGE, 'utf8') !== page) {
  console.error(`${PAGE} is out of date; run "npm run docs"`)
  process.exit(1)
}
