// Writes docs/benchmarks.md from bench/results. With --check, it writes nothing and fails if the page is out of date.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { Figure } from '../bench/report.ts'
import type { Run } from '../bench/sim/plot.ts'

const PAGE = 'docs/benchmarks.md'

interface Results {
  readonly node: string
  readonly hardware: string
  readonly figures: readonly Figure[]
}

interface Section {
  readonly title: string
  readonly command: string
  readonly method: string
  /** Maps each result file to its column heading. The files that exist are shown side by side. */
  readonly files: Readonly<Record<string, string>>
  /** Splits a figure's name into row and column, for a file that compares several programs. */
  readonly split?: RegExp
}

const BY_CONTENDER = /^(?<size>.*): (?<column>\w+), (?<row>.*)$/

const SECTIONS: readonly Section[] = [
  {
    title: 'Membership beside Serf',
    command: 'serf --count 20',
    method:
      'The 50-host columns come from `serf --count 50 --loss-seconds 180`. Each agent has its own network namespace, and ' +
      'both kinds use the `lan` profile. The loss test drops 20 % of packets and pauses a tenth of the members for 2 to ' +
      '10 s at a time. A false failure is one member marking a live one as failed. That test keeps both cores busy with ' +
      '50 daemons, and fleetd does not always stay at 0: over 300 s, `serf --count 50 --only fleetd` counts about 25.',
    files: { 'serf-20': '20', 'serf-50': '50' },
    split: /^(?<row>.*), (?<column>fleetd|serf|serf \/ fleetd)$/,
  },
  {
    title: 'Membership beside release 0.2',
    command: 'members',
    method:
      'Both fleets run on loopback with the `lan` profile, and take turns. The 40 daemons and the clients that poll them ' +
      'share two cores, so the times to join and to detect can differ fourfold between runs. The medians of event ' +
      'delivery, over 100 events, differ by less than two runs do.',
    files: { members: '' },
    split: BY_CONTENDER,
  },
  {
    title: 'Detection with container bridges',
    command: 'serf --bridge-only --count 5',
    method:
      'Every host has `docker0` at 172.17.0.1. fleetd listens on all interfaces, and Serf is bound to the real address. Means of five kills and three silent hosts. The load average is that of the last minute of each run, and includes other work on the machine.',
    files: { 'serf-bridge': '' },
    split: /^(?<row>.*), (?<column>(?:fleetd|serf).*)$/,
  },
  {
    title: 'Rollouts beside Ansible',
    command: 'rollout',
    method: 'Ansible rolls the same hosts with `serial`. A client calls all hosts in turn meanwhile.',
    files: { 'rollout-fleetd': 'fleetd', 'rollout-ansible': 'Ansible', 'rollout-simulated': 'simulated' },
  },
  {
    title: 'The largest rollout, simulated',
    command: 'rollout --only largest',
    method:
      'The real replacement machines, proposers and voters run in virtual time. Ledger messages are counted in their real encoding, and gossip as four copies of each message. Images, heartbeats and transport headers are left out.',
    files: { 'rollout-largest': 'simulated' },
  },
  {
    title: 'Rolling updates beside Nomad',
    command: 'nomad',
    method:
      'Both update a small web server, a quarter of the hosts at a time (rounded up), with an HTTP check every second ' +
      'and 2 s of minimum healthy time. The time is that of `fleetctl deploy` and of `nomad job run`. Nomad has one ' +
      'server, uses `raw_exec`, and downloads the program as an artifact. A host’s CPU time is that of its cgroup, with ' +
      'the agent and all its helpers but not the app, until 3 s after the command. fleetd’s hosts also take the upload ' +
      'and vote. Idle hosts have no app, and are measured from two minutes after their start, which leaves out fleetd’s ' +
      '[timed garbage collection](internals/runtime.md#memory). The benchmark needs root and cgroup2, and installs Nomad ' +
      'from conda-forge with `micromamba`. Nomad runs as `nobody` in a network namespace with only loopback.',
    files: { 'nomad-3': '3 hosts,', 'nomad-10': '10 hosts,' },
    split: /^(?<row>.*): (?<column>.*)$/,
  },
  {
    title: 'One fleet, one deploy',
    command: 'fleet',
    method:
      'Real daemons deploy 1 MiB, a quarter of them at a time. The two shared cores limit both joining and the deploy, ' +
      'so relays are off, and the probe timeout is 20 s. CPU times include what a daemon uses at rest meanwhile. ' +
      'A host’s time still grows with the fleet, since it verifies one health report for each host. With 10 hosts, only ' +
      'three hold permits, so each permit and each release has a write and a notice of its own.',
    files: { fleet: '' },
    split: /^(?<column>.*): (?<row>.*)$/,
  },
  {
    title: 'One daemon among thousands',
    command: 'scale',
    method:
      'A real daemon has one mock peer on loopback, which signs for all other members. A tenth of them have failed. The daemon is the only voter of a rollout to all members, a quarter at a time: for 90 s the peer takes permits, and releases some whenever the budget is used up. Four clients read the API meanwhile, two of them through watches. A block is the processor time of the main thread in one round of the event loop, with garbage collection.',
    files: { scale: '' },
    split: /^(?<column>[^:]*): (?<row>.*)$/,
  },
  {
    title: 'One sender, one receiver',
    command: 'stream --mib 256 --rounds 3',
    method:
      'Random bytes on loopback, as medians. Raw TCP with AES-GCM is the limit, and b4a3b74 is release 0.2. fleetd also hashes and stores the data, and this processor has no SHA instructions.',
    files: { stream: 'measured' },
  },
  {
    title: 'Swarm beside BitTorrent',
    command: 'swarm --receivers 8',
    method:
      'T* is the least time that the shaped links allow, and F the size of the image. `links` copies the file from host to host with no encryption or checks. CPU time is that of all hosts, for each GiB received.',
    files: { 'swarm-8': '' },
    split: BY_CONTENDER,
  },
  {
    title: 'A larger swarm',
    command: 'swarm --receivers 16 --only fleetd,aria2',
    method: '',
    files: { 'swarm-16': '' },
    split: BY_CONTENDER,
  },
  {
    title: 'Bytes for the next version',
    command: 'delta',
    method: 'Everything on the wire in both directions, with headers and gossip.',
    files: { delta: '' },
    split: /^(?<row>.*): (?<column>\w+)$/,
  },
  {
    title: 'Bytes for the next version of real packages',
    command: 'delta real',
    method: '`zstd -12 --patch-from` on the plain tars and the bundle are file sizes. The rest is counted on the wire.',
    files: { 'delta-real': '' },
    split: /^(?<row>.*): (?<column>\w+)$/,
  },
  {
    title: 'Bytes for a system update',
    command: 'delta system',
    method:
      '`examples/machine/build` makes Debian 12 twice, as an ext4 root image and a kernel, with one package upgraded. fleetd and casync are counted on the wire in both directions, and fleetd aims at 2 MB or less. zstd is the file size of `zstd -12 --patch-from` on the plain tars. The [estimate](internals/image-transfer.md#the-size-of-an-upgrade) leaves out the index and headers. The build needs root, and the programs that `examples/machine/build` asks for.',
    files: { 'delta-system': '' },
    split: /^(?<row>.*): (?<column>[\w ]+)$/,
  },
  { title: 'Idle daemons', command: 'idle --count 6', method: '', files: { idle: '' }, split: BY_CONTENDER },
  {
    title: 'Deploys beside rsync',
    command: 'deploy',
    method:
      'This project’s node_modules, until it runs on a second host. After a change, rsync uses `--link-dest`. The ' +
      'small app is a Node server with 1 MiB of data. A daemon’s processor time includes its children that have ended. ' +
      'The first deploy is limited by the two cores that `fleetctl` and both daemons share. Each of the three hashes the ' +
      'tree.',
    files: { deploy: '' },
    split: /^(?<column>[^:]*): (?<row>.*)$/,
  },
  {
    title: 'Registry beside docker-registry',
    command: 'oci',
    method: 'skopeo pushes one layer to one of three nodes. Push times are medians of three rounds.',
    files: { oci: '' },
    split: /^(?<column>[\w-]+): (?<row>.*)$/,
  },
  { title: 'fleetctl start-up', command: 'cli', method: '', files: { cli: 'measured' } },
]

const pathOf = (name: string): string => `bench/results/${name}.json`
const read = <T>(name: string): T => JSON.parse(readFileSync(pathOf(name), 'utf8')) as T

const format = ({ value, unit }: Pick<Figure, 'value' | 'unit'>): string =>
  `${Number(value >= 100 ? value.toFixed(0) : value.toPrecision(3))} ${unit.replace(/ \(.*\)$/, '')}`.trim()

type Cell = readonly [row: string, column: string, text: string]

function table(cells: readonly Cell[]): string {
  const columns = [...new Set(cells.map(([, column]) => column))]
  const line = (texts: readonly string[]): string => `|${texts.join('|')}|`
  const rows = [...new Set(cells.map(([row]) => row))].map(row =>
    line([row, ...columns.map(column => cells.find(cell => cell[0] === row && cell[1] === column)?.[2] ?? '')]),
  )
  return [line(['', ...columns]), line(['', ...columns].map(() => '---')), ...rows].join('\n')
}

function section({ title, command, method, files, split }: Section): string {
  const results = Object.entries(files)
    .filter(([file]) => existsSync(pathOf(file)))
    .map(([file, heading]) => ({ heading, ...read<Results>(file) }))
  const cells = results.flatMap(({ heading, figures }) =>
    figures.flatMap((figure): Cell[] => {
      const parts = split === undefined ? { row: figure.what } : split.exec(figure.what)?.groups
      if (parts === undefined) return []
      const { size, row, column } = parts as Partial<Record<'size' | 'row' | 'column', string>>
      const text = `${format(figure)}${figure.held === false ? ` (aim: ${figure.target})` : ''}`
      return [[[size, row].filter(Boolean).join(': '), [heading, column].filter(Boolean).join(' '), text]]
    }),
  )
  const machines = new Set(results.map(({ hardware, node }) => `${hardware}, Node ${node}`))
  return `## ${title}\n\n${`\`npm run bench -- ${command}\` on ${[...machines].join('; ')}. ${method}`.trim()}\n\n${table(cells)}`
}

/** Matches the simulator experiments shown on the page. bench/results/sim.json has the full set. */
const SIMULATED = /^(load|crash-one|crash-10|loss-30|partition|join)$/

function simulated(): string {
  const runs = read<{ runs: Run[] }>('sim').runs.filter(({ experiment }) => SIMULATED.test(experiment))
  const cells = runs.flatMap(({ nodes, figures }) =>
    figures.map((figure): Cell => [figure.what, `${nodes} nodes`, format(figure)]),
  )
  return `## Simulated fleets

\`npm run bench -- sim\` on ${runs[0]?.processor}, one seed. Every node runs the real membership machine in virtual time. Frames take 1 to 4 ms and
gossip 20 ms a hop. Bandwidth, signature checks, health reports and TCP's retransmission are left out, so bursts take real daemons longer.
Experiments with an empty cell run at that size only with \`--only\`, because they are slow.

${table(cells)}`
}

const page = `# Benchmarks

Made from \`bench/results/\` by \`npm run docs\`. Each table is one run, and each peer was measured in the same run. The speed of a shared machine
varies, so compare ratios. A figure that misses its aim shows the aim.

${[...SECTIONS.map(section), simulated()].join('\n\n')}
`

if (!process.argv.includes('--check')) writeFileSync(PAGE, page)
else if (readFileSync(PAGE, 'utf8') !== page) {
  console.error(`${PAGE} is out of date; run "npm run docs"`)
  process.exit(1)
}
