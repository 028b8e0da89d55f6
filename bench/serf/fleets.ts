import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { FLEETCTL, FLEETD } from '../../test/support/daemons.ts'
import { eventually } from '../../test/support/wait.ts'
import { connectSerf, type SerfClient } from './client.ts'
import { addressOf, type Place } from './lan.ts'

/** A fleetd or Serf agent, running on its own host. */
export interface Agent {
  readonly name: string
  readonly host: string
  process: ChildProcess
  client: SerfClient
}

/** Describes how to run fleetd or Serf. All agents join through the agent with index 0. */
export interface System {
  readonly name: 'fleetd' | 'serf'
  start(index: number, where: Where): ChildProcess
  /** The text that an agent logs when a member joins, and when it marks a member as failed. */
  readonly says: { joined(name: string): string; failed(name: string): string }
}

export interface Where {
  readonly place: Place
  readonly dir: string
}

/** The RPC auth key. Both fleetd and Serf need one here, because the client connects from another host. */
const RPC_KEY = 'bench'

function run({ place }: Where, index: number, program: string, args: readonly string[]): ChildProcess {
  return spawn('ip', ['netns', 'exec', place.hosts[index]!, program, ...args], {
    stdio: ['ignore', 'ignore', 'inherit'],
    env: { ...process.env, NODE_OPTIONS: '' },
  })
}

export const serf: System = {
  name: 'serf',
  says: { joined: name => `EventMemberJoin: ${name} `, failed: name => `EventMemberFailed: ${name} ` },
  start(index, where) {
    // Serf has no flag for the RPC auth key, so write a configuration file.
    const config = join(where.dir, 'serf.json')
    writeFileSync(config, JSON.stringify({ rpc_auth: RPC_KEY }))
    return run(where, index, 'serf', [
      ...['agent', '-config-file', config, '-node', `n${index}`, '-profile', 'lan', '-log-level', 'err'],
      ...['-bind', `${addressOf(index)}:7946`, '-rpc-addr', `${addressOf(index)}:7373`],
      ...['-snapshot', join(where.dir, `serf-${index}.snapshot`)],
      ...(index === 0 ? [] : ['-retry-join', `${addressOf(0)}:7946`, '-retry-interval', '1s']),
    ])
  },
}

/** Returns the System for fleetd. The first daemon creates the fleet, and the others join with its invite token. */
export function fleetd(): System {
  let token: string | undefined
  return {
    name: 'fleetd',
    // Any logged status counts as a join, because a starting member may first appear as suspect.
    says: { joined: name => ` ${name}: `, failed: name => ` ${name}: failed` },
    start(index, where) {
      const { dir } = where
      const data = join(dir, `fleetd-${index}`)
      const key = join(dir, 'operator.key')
      const auth = join(dir, 'serf.token')
      mkdirSync(data, { recursive: true, mode: 0o700 })
      writeFileSync(auth, RPC_KEY, { mode: 0o600 })
      const entry = index === 0 ? ['--init', '--operator-key', key] : ['--join', invite(dir, key)]
      return run(where, index, FLEETD, [
        ...['--data-dir', data, '--name', `n${index}`, '--listen', '0.0.0.0:7946', '--no-mdns'],
        ...['--serf-rpc', `${addressOf(index)}:7373`, '--serf-rpc-auth-file', auth],
        ...['--profile', 'lan', '--log-level', 'error', ...entry],
      ])
    },
  }
  function invite(dir: string, key: string): string {
    token ??= execFileSync(
      process.execPath,
      [FLEETCTL, '--api', `unix:${join(dir, 'fleetd-0/fleetd.sock')}`, '--key', key, 'invite', '--ttl', '2h'],
      { encoding: 'utf8' },
    ).trim()
    return token
  }
}

/** Starts `count` agents in sequence, waiting for each to answer RPCs. */
export async function startFleet(system: System, count: number, where: Where): Promise<Agent[]> {
  const agents: Agent[] = []
  for (let index = 0; index < count; index++) agents.push(await startAgent(system, index, where))
  return agents
}

export async function startAgent(system: System, index: number, where: Where): Promise<Agent> {
  const child = system.start(index, where)
  const client = await eventually(
    `${system.name} ${index} to answer`,
    () => {
      if (child.exitCode !== null) throw new Error(`it ended with ${child.exitCode}`)
      return connectSerf(addressOf(index), RPC_KEY)
    },
    { seconds: 60, everyMs: 20 },
  )
  return { name: `n${index}`, host: addressOf(index), process: child, client }
}

export async function endFleet(agents: readonly Agent[]): Promise<void> {
  for (const agent of agents) {
    agent.client.close()
    agent.process.kill('SIGCONT')
    agent.process.kill('SIGKILL')
  }
  while (agents.some(({ process: child }) => child.exitCode === null && child.signalCode === null)) await sleep(20)
}

export interface Seen {
  readonly name: string
  readonly status: string
}

/** The members that an agent lists. */
export async function members(agent: Agent): Promise<Seen[]> {
  const { Members } = await agent.client.ask('members')
  return (Members as { Name: string; Status: string }[]).map(({ Name, Status }) => ({ name: Name, status: Status }))
}

export const residentMb = ({ process: { pid } }: Agent): number =>
  (Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) * 1024) / 1e6

/** Returns the agent's CPU seconds so far. Fields 14 and 15 of /proc/PID/stat count in 1/100 s; see proc(5). */
export function processorSeconds({ process: { pid } }: Agent): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
  return (Number(fields[11]) + Number(fields[12])) / 100
}

/** Returns the number of bytes that the agent's host has sent: the ninth counter of eth0, see proc_pid_net(5). */
export function bytesSent({ process: { pid } }: Agent): number {
  const line = /eth0:(.*)/.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))![1]!
  return Number(line.trim().split(/\s+/)[8])
}
