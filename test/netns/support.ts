import type { Daemon, DaemonOptions, Sandbox } from '../support/daemons.ts'
import { FULL } from '../support/full.ts'
import { membersAt } from '../support/http.ts'
import type { Host, Lan, World } from '../support/netns.ts'
import { eventually } from '../support/wait.ts'

/** All daemons use the same port, because each runs on its own host. */
export const PORT = 7946
/** The default listen addresses. */
export const ANY = [`0.0.0.0:${PORT}`, `[::]:${PORT}`]

/** Creates hosts n0, n1, ... on one LAN, with the addresses 10.77.0.1, 10.77.0.2, ... */
export function hostsOn(world: World, lan: Lan, count: number): Host[] {
  return Array.from({ length: count }, (_, index) => {
    const host = world.host(`n${index}`)
    host.plug(lan, 'eth0', [`${addressOf(index)}/24`])
    return host
  })
}

export const addressOf = (index: number): string => `10.77.0.${index + 1}`

/** The options that run a daemon on a host. */
export function on(host: Host): Pick<DaemonOptions, 'name' | 'within' | 'listen' | 'port'> {
  return { name: host.name, within: host.within, listen: ANY, port: PORT }
}

/** Starts a daemon on each host. The other daemons join through the first one. */
export async function fleetOn(
  box: Sandbox,
  hosts: readonly Host[],
  options: Partial<DaemonOptions> = {},
): Promise<Daemon[]> {
  const daemons = await box.fleet(hosts.length, index => ({
    ...on(hosts[index]!),
    flags: ['--profile', 'lan'],
    ...options,
  }))
  await allSeeAlive(daemons)
  return daemons
}

export async function statuses(daemon: Daemon): Promise<Map<string, string>> {
  const members = await membersAt(daemon)
  return new Map(members.map(({ name, status }) => [name, status]))
}

/** Waits until each of `daemons` sees all of `daemons` alive, and nobody else. */
export async function allSeeAlive(daemons: readonly Daemon[], seconds = 60): Promise<void> {
  const alive = Object.fromEntries(daemons.map(({ name }) => [name, 'alive']))
  await allSee(daemons, alive, seconds)
}

/** Waits until every daemon lists exactly the members in `expected`, which maps a name to its allowed statuses. */
export async function allSee(
  daemons: readonly Daemon[],
  expected: Readonly<Record<string, string | readonly string[]>>,
  seconds = 60,
): Promise<void> {
  let seen: unknown
  const wanted = Object.entries(expected)
  await eventually(
    `${daemons.map(({ name }) => name).join(', ')} to see ${JSON.stringify(expected)}`,
    async () => {
      for (const daemon of daemons) {
        const found = await statuses(daemon)
        seen = { at: daemon.name, ...Object.fromEntries(found) }
        if (found.size !== wanted.length || wanted.some(([name, status]) => !isOneOf(found.get(name), status)))
          return false
      }
      return true
    },
    { seconds, everyMs: 200, seen: () => seen },
  )
}

const isOneOf = (status: string | undefined, wanted: string | readonly string[]): boolean =>
  typeof wanted === 'string' ? status === wanted : wanted.some(one => one === status)

/** Returns the names of all members that the daemon has ever logged as failed. */
export function everFailed(daemon: Daemon): string[] {
  return daemon
    .log()
    .split('\n')
    .filter(line => line.includes('"event":"member-failed"'))
    .map(line => (JSON.parse(line) as { name: string }).name)
}

/** Picks a fault's duration or repeat count: `full` in a full test run, and `slice` in a short run. */
export const lasting = (full: number, slice: number): number => (FULL ? full : slice)

/** Sleeps for the duration of a fault. Do not use it to wait for a condition. */
export const passed = (seconds: number): Promise<void> => new Promise(resolve => setTimeout(resolve, seconds * 1000))
