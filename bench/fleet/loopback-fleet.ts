import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import pLimit from 'p-limit'
import { stringify } from 'yaml'
import { type ApiClient, createClient } from '../../cli/connection/client.ts'
import type { Daemon, Sandbox } from '../../test/support/daemons.ts'
import { eventually } from '../../test/support/wait.ts'
import { stopwatch } from '../usage.ts'

/** This port is below the ephemeral range, to avoid collisions with the daemons' thousands of outgoing connections. */
const DAEMON_PORT = 20_000
const APP_PORT = 20_001
const PAYLOAD_BYTES = 2 ** 20
const ROLLOUT = { maxUnavailable: '25%', minHealthy: '2s', deadline: '10m' }
const PATIENCE_SECONDS = 3_600
/**
 * The number of hosts that keep normal CPU priority. These hosts start first and include the seed and the voters, which
 * do the most work and would have their own CPUs in a real fleet.
 */
const FAVOURED = 5

export interface FleetSetting {
  readonly count: number
  readonly program: string
  readonly profile: string
  /** Aborted when the benchmark has ended. */
  readonly signal: AbortSignal
}

/** Returns a distinct loopback address for each host, so that all hosts can use the same ports. */
const addressOf = (index: number): string => `127.31.${Math.floor(index / 250)}.${(index % 250) + 1}`

export const say = (text: string): void => void process.stderr.write(`${new Date().toISOString()} ${text}\n`)

/** Real daemons on one machine: `count` in the group `web`, and one in another group. */
export class LoopbackFleet {
  readonly hosts: Daemon[] = []
  outsider: Daemon | undefined
  /**
   * The number of times that a member became suspect or failed. They are counted on the first daemon, which learns of
   * every suspicion through gossip.
   */
  readonly seen = { suspect: 0, failed: 0 }
  readonly #box: Sandbox
  readonly #setting: FleetSetting

  constructor(box: Sandbox, setting: FleetSetting) {
    this.#box = box
    this.#setting = setting
  }

  /** Starts the daemons. Resolves when all are ready, and the first and last daemon list every member as alive. */
  async form(): Promise<void> {
    const { count } = this.#setting
    const first = await this.#start(0, 'web', { init: true })
    this.hosts.push(first)
    void this.#countStatuses(first)
    const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
    const limit = pLimit(cpus().length)
    const add = async (index: number): Promise<void> => {
      await untilIdle()
      if (this.hosts.push(await this.#start(index, 'web', { join: [token] })) % 10 === 0)
        say(`${this.hosts.length} daemons are ready`)
    }
    await Promise.all(Array.from({ length: count - 1 }, (_, index) => limit(add, index + 1)))
    this.outsider = await this.#start(count, 'other', { join: [token] })
    for (const daemon of [first, this.outsider])
      await eventually(
        `${daemon.name} to see all members alive`,
        async () => {
          const { members } = await this.#clientOf(daemon).call('GET /v1/members')
          return members.filter(({ status }) => status === 'alive').length === count + 1
        },
        { seconds: PATIENCE_SECONDS, everyMs: 500 },
      )
  }

  /**
   * Picks the host that fleetctl connects to, from those with normal CPU priority. Skips the voter that proposes ledger
   * changes, so that serving fleetctl and proposing are measured on different hosts.
   */
  async operatorHost(): Promise<Daemon> {
    const { groups } = await this.#clientOf(this.hosts[0]!).call('GET /v1/voters', { query: { group: 'web' } })
    return this.hosts.find(({ name }) => name !== groups[0]!.voters[0]!.name)!
  }

  async deploy(through: Daemon): Promise<void> {
    const dir = join(this.#box.dir, 'shop')
    mkdirSync(dir, { recursive: true })
    writeFileSync(join(dir, 'payload'), randomBytes(PAYLOAD_BYTES))
    writeFileSync(
      join(dir, 'server.js'),
      `require('node:http').createServer((_, response) => response.end()).listen(${APP_PORT}, process.env.FLEET_ADDRESS)`,
    )
    const run = {
      command: ['node', 'server.js'],
      checks: [{ http: `http://\${FLEET_ADDRESS}:${APP_PORT}/`, interval: '10s', timeout: '30s' }],
    }
    const file = { name: 'shop', group: 'web', source: '.', run, rollout: ROLLOUT }
    writeFileSync(join(dir, 'deploy.yaml'), stringify(file))
    const { code, stdout, stderr } = await through.ctl('deploy', dir, '--timeout', `${PATIENCE_SECONDS}s`)
    if (code !== 0) throw new Error(`fleetctl deploy exited with ${code}: ${stdout}${stderr}`)
  }

  async countServing(): Promise<number> {
    const isServing = (index: number): Promise<boolean> =>
      fetch(`http://${addressOf(index)}:${APP_PORT}/`).then(
        ({ ok }) => ok,
        () => false,
      )
    return (await Promise.all(this.hosts.map((_, index) => isServing(index)))).filter(Boolean).length
  }

  #start(index: number, group: string, how: { init: true } | { join: string[] }): Promise<Daemon> {
    const { program, profile } = this.#setting
    return this.#box.start({
      ...how,
      name: `n${index}`,
      group,
      program,
      readySeconds: PATIENCE_SECONDS,
      within: index < FAVOURED ? [] : ['nice', '-n', '10'],
      listen: [`${addressOf(index)}:${DAEMON_PORT}`],
      // Disable relays: a reachability check that times out under CPU load would be mistaken for NAT.
      flags: ['--profile', profile, '--log-level', 'info', '--no-relay'],
    })
  }

  async #countStatuses(observer: Daemon): Promise<void> {
    const statuses = new Map<string, string>()
    try {
      for await (const { members } of this.#clientOf(observer).updates('GET /v1/members/watch', {}))
        for (const { id, status } of members) {
          if (statuses.get(id) !== status && (status === 'suspect' || status === 'failed')) this.seen[status] += 1
          statuses.set(id, status)
        }
    } catch (error) {
      if (!this.#setting.signal.aborted) throw error
    }
  }

  #clientOf({ socket }: Daemon): ApiClient {
    const endpoint = { address: `unix:${socket}` }
    return createClient({ endpoint, timeout: PATIENCE_SECONDS * 1_000, signal: this.#setting.signal })
  }
}

/** Waits for spare CPU before the next join. Otherwise handshakes time out, and their retries saturate the CPU. */
async function untilIdle(): Promise<void> {
  for (let tries = 0; tries < 40; tries++) {
    const elapsed = stopwatch()
    await sleep(250)
    if (elapsed().busyPercent < 92) return
  }
}
