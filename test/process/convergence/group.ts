import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AppView, MemberView, RolloutStatusView } from '../../../protocol/index.ts'
import type { CtlResult, Daemon, Sandbox } from '../../support/daemons.ts'
import { getJson, membersAt } from '../../support/http.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, writeFiles } from '../deploy/fleet.ts'

/** Real daemons n0, n1, ... of group web, whose layer `app` runs shop:v1, v2 or v3. fleetctl talks to n0. */
export interface Group {
  readonly hosts: Daemon[]
  readonly ctl: Daemon['ctl']
  add(): Promise<Daemon>
  /** Returns the arguments of a `rollout start` that updates hosts in name order. */
  startArgs(version: string, ...flags: string[]): string[]
  /** Runs `rollout start`, and expects exit code 0. */
  roll(version: string, ...flags: string[]): Promise<CtlResult>
  status(): Promise<RolloutStatusView>
  untilPhase(phase: RolloutStatusView['phase']): Promise<RolloutStatusView>
  /** Waits until each host runs the version at its index in `versions`, and no host holds a permit. */
  untilRunning(...versions: string[]): Promise<void>
  untilMember(name: string, holds: (member: MemberView) => boolean): Promise<void>
  /**
   * Drains a host. First waits until the host sees all members as healthy, because failing members would use up the
   * disruption budget.
   */
  drain(name: string): Promise<void>
  /** Makes a host's health check fail until `repair` is called or the host's drain hook next runs. */
  breakCheck(name: string): Promise<void>
  repair(name: string): void
}

/**
 * Waits until `host` sees all members healthy on the same image. Needed because these tests use a short `minHealthy`,
 * so a rollout can end before the members' health reports arrive.
 */
async function untilAllPass(host: Daemon): Promise<void> {
  await eventually(`${host.name} to see every member healthy on one image`, async () => {
    const { members } = await host.json<{ members: MemberView[] }>('members')
    const image = members[0]!.layers[0]?.digest
    return members.every(({ health, layers }) => health === 'passing' && layers[0]?.digest === image)
  })
}

export async function startGroup(box: Sandbox, count: number): Promise<Group> {
  const hosts: Daemon[] = []
  const brokenFile = (name: string): string => join(box.dir, `${name}.broken`)
  const optionsOf = (index: number) => {
    const name = `n${index}`
    const checks = [
      { name: 'up', exec: `test ! -e ${brokenFile(name)}`, interval: '500ms', timeout: '5s', failures: 1 },
    ]
    const hooks = { drain: `rm -f ${brokenFile(name)}` }
    const app = { driver: 'process', command: ['sleep', '3600'], stopTimeout: '1s', checks, hooks }
    return { name, group: 'web', flags: ['--tag', `place=${index}`], layers: { app } }
  }
  const first = await box.start({ ...optionsOf(0), init: true })
  const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
  const build = (version: string) =>
    first.json(
      'image',
      'build',
      writeFiles(join(box.dir, version), { version }),
      '--name',
      'shop',
      '--version',
      version,
    )
  const until = async <T>(what: string, read: () => Promise<T>, holds: (seen: T) => boolean): Promise<T> => {
    let seen: T | undefined
    const check = async (): Promise<boolean> => {
      seen = await read()
      return holds(seen)
    }
    await eventually(what, check, { seconds: 45, everyMs: 300, seen: () => seen })
    return seen!
  }
  const group: Group = {
    hosts,
    ctl: first.ctl,
    async add() {
      const host = await box.start({ ...optionsOf(hosts.length), join: [token] })
      hosts.push(host)
      await group.untilMember(host.name, ({ status, layers }) => status === 'alive' && layers.length > 0)
      return host
    },
    startArgs: (version, ...flags) => [
      ...['rollout', 'start', '--layer', 'app', '--image', `shop:${version}`, '--order-by', 'place'],
      ...['--min-healthy', '100ms', '--deadline', '20s', ...flags],
    ],
    async roll(version, ...flags) {
      const result = await first.ctl(...group.startArgs(version, ...flags))
      expectExit(result, 0)
      return result
    },
    status: () => getJson<RolloutStatusView>(first, '/v1/rollouts/web'),
    untilPhase: phase => until(`the rollout to be ${phase}`, group.status, status => status.phase === phase),
    async untilRunning(...versions) {
      const read = async () => (await first.json<{ apps: AppView[] }>('status')).apps[0]?.hosts.map(h => h.version)
      const wanted = versions.map(version => `shop:${version}`).join()
      await until(`the hosts to run ${versions}`, read, running => running?.join() === wanted)
      await until('all permits to be released', group.status, ({ permits }) => permits.length === 0)
    },
    async untilMember(name, holds) {
      const read = () => membersAt(first)
      await until(`${name} to change`, read, members => members.some(each => each.name === name && holds(each)))
    },
    async drain(name) {
      await untilAllPass(hosts.find(host => host.name === name)!)
      expectExit(await first.ctl('node', 'drain', name, '--reason', 'new disk'), 0)
    },
    async breakCheck(name) {
      writeFileSync(brokenFile(name), '')
      await group.untilMember(name, ({ health }) => health === 'failing')
    },
    repair: name => rmSync(brokenFile(name), { force: true }),
  }
  hosts.push(first)
  const addOthers = async (): Promise<void> => {
    while (hosts.length < count) await group.add()
  }
  await Promise.all([addOthers(), ...['v1', 'v2', 'v3'].map(build)])
  return group
}
