import { cpSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parse } from 'yaml'
import { PODMAN_NEEDS } from '../support/containers.ts'
import type { Computer, Office } from '../support/hosts.ts'
import { NAMESPACES } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'
import { stepsOf, writeFileOn } from './follow.ts'

// Sets up a guide's prerequisites, which the guide declares in its first line:
// <!-- test: { fleet: [web1], with: [site] } -->

const ROOT = resolve(import.meta.dirname, '../..')

export interface Setup {
  /**
   * The hosts that are already fleet members when the guide starts. Each host's name gives its group, e.g. web1 is in
   * group web. The first host has the operator key.
   */
  readonly fleet?: readonly string[]
  /** Hosts on which no daemon runs yet. */
  readonly hosts?: readonly string[]
  readonly network?: string
  /** Extra fixtures to set up. For example, `site` deploys v1 of the app from the deploy guide. */
  readonly with?: readonly (keyof typeof NEEDS)[]
  /** Other programs that the guide uses. */
  readonly needs?: readonly string[]
  /** The test file that runs this guide instead of guides.long.ts, if any. */
  readonly by?: string
}

const NEEDS = {
  site: [],
  'site files': [],
  resolver: ['perl'],
  ingress: ['/usr/bin/caddy'],
  podman: [...PODMAN_NEEDS, '/usr/bin/redis-server'],
}

export function setupOf(markdown: string): Setup | undefined {
  const mark = /^<!-- test: (\{.+\}) -->\n/.exec(markdown)
  return mark === null ? undefined : parse(mark[1]!)
}

export const needsOf = (setup: Setup) => [
  ...NAMESPACES,
  ...['curl', '/usr/bin/python3'],
  ...(setup.with ?? []).flatMap(extra => NEEDS[extra]),
  ...(setup.needs ?? []),
]

const START_RESOLVER = `perl ${ROOT}/packaging/debian/share/resolver-interface add
  ${process.execPath} ${ROOT}/dist/fleetd-resolver.js > resolver.log 2>&1 &`

/** Sets up Podman. The hosts cannot reach Docker Hub, so the BusyBox and Redis images are built from local binaries. */
const SET_UP_PODMAN = `cd /var/tmp
  # Podman keeps its locks here, and each host needs its own.
  mount -t tmpfs tmpfs /dev/shm
  mkdir -p root/bin
  cp /usr/bin/busybox root/bin
  ln -s busybox root/bin/sh
  import() { tar -C root -c . | podman import --change 'ENV PATH=/usr/bin:/bin' - $1; }
  import docker.io/library/busybox
  programs='/usr/bin/redis-server /usr/bin/redis-cli'
  cp --parents $programs $(ldd $programs | grep -o '/[^ ]*\\.so[^ ]*' | sort -u) root
  import localhost/redis:7`

/** Runs a command that must succeed, and returns its output. */
export async function mustType(host: Computer, line: string): Promise<string> {
  const { code, output } = await host.type(line)
  if (code !== 0) throw new Error(`on ${host.name}: ${line}\nexited with ${code}: ${output}`)
  return output.trim()
}

export async function setUp({ computers }: Office, { fleet = [], with: extras = [] }: Setup): Promise<void> {
  const operator = [...computers.values()][0]!
  for (const host of computers.values()) {
    if (extras.includes('resolver')) await mustType(host, START_RESOLVER)
    if (extras.includes('podman')) await mustType(host, SET_UP_PODMAN)
  }
  if (fleet.length > 0) await startFleet(fleet.map(name => computers.get(name)!))
  if (extras.includes('ingress')) {
    cpSync(join(ROOT, 'examples/ingress'), join(operator.home, 'examples/ingress'), { recursive: true })
    cpSync('/usr/bin/caddy', join(operator.home, 'examples/ingress/caddy'))
  }
  if (extras.includes('site') || extras.includes('site files'))
    for (const step of stepsOf(readFileSync(join(ROOT, 'docs/guides/deploy.md'), 'utf8')))
      if ('file' in step) writeFileOn(operator, step)
  if (extras.includes('site')) await mustType(operator, 'echo v1 > site/index.html; fleetctl deploy site --version v1')
}

async function startFleet([first, ...others]: readonly Computer[]): Promise<void> {
  const groupOf = ({ name }: Computer): string => name.replace(/\d+$/, '')
  await first!.daemon(`fleetd --init --group ${groupOf(first!)}`)
  for (const host of others) {
    const token = await mustType(first!, `fleetctl invite --group ${groupOf(host)} 2>/dev/null`)
    await host.daemon(`fleetd --join ${token}`)
  }
  const countAlive = async () => Number(await mustType(first!, 'fleetctl members | grep -c " alive "'))
  await eventually('all hosts to join', async () => others.length === 0 || (await countAlive()) === others.length + 1)
}
