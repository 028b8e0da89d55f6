import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { RolloutStatusView } from '../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { type Disruption, disruptions } from '../support/disruptions.ts'
import { eventually } from '../support/wait.ts'

/** Four real daemons in two zones that run `shop`, with rollout helpers. Sorting by the `place` tag puts n3 first. */
export interface Shops {
  readonly box: Sandbox
  readonly daemons: readonly Daemon[]
  readonly first: Daemon
  /** Returns the path of a flag file. The node's health check fails while that file exists. */
  sickness(name: string): string
  /** Runs `rollout start` for this version of the `shop` image. */
  start(version: string, ...flags: string[]): Promise<CtlResult>
  /** Like `start`, but passes --detach and asserts that the command succeeds. */
  started(version: string, ...flags: string[]): Promise<void>
  status(): Promise<RolloutStatusView>
  reaches(phase: RolloutStatusView['phase']): Promise<RolloutStatusView>
  /** Runs a `rollout` subcommand on the group, and asserts that it succeeds. */
  verb(...args: string[]): Promise<void>
  explain(name: string): Promise<string>
  /** The disruptions that the daemons have logged since `forget`. */
  disruptions(): Disruption[]
  forget(): void
}

export const GROUP = ['--group', 'web']
export const NAMES = ['n0', 'n1', 'n2', 'n3']
export const ZONES = [
  ['n0', 'n1'],
  ['n2', 'n3'],
]

/** Starts the four-daemon test fleet. `flags` are extra flags for the first daemon. */
export async function shops(flags: readonly string[] = []): Promise<Shops> {
  const box = await sandbox()
  // Close the sandbox if setup fails, or the daemons would outlive the test.
  return open(box, flags).catch(async error => {
    await box.close()
    throw error
  })
}

async function open(box: Sandbox, flags: readonly string[]): Promise<Shops> {
  const sickness = (name: string): string => join(box.dir, `${name}.sick`)
  const daemons = await box.fleet(NAMES.length, index => ({
    group: 'web',
    zone: index < 2 ? 'a' : 'b',
    flags: ['--tag', `place=${10 - index}`, ...(index === 0 ? flags : [])],
    layers: {
      app: {
        driver: 'process',
        command: ['sleep', '3600'],
        stopTimeout: '1s',
        checks: [
          { name: 'well', exec: `test ! -e ${sickness(NAMES[index]!)}`, interval: '100ms', timeout: '5s', failures: 2 },
        ],
      },
    },
  }))
  const first = daemons[0]!
  await eventually('all to be alive', async () => {
    const { members } = await first.json<{ members: { status: string }[] }>('members')
    return members.filter(member => member.status === 'alive').length === NAMES.length
  })
  for (const version of ['v1', 'v2', 'v3']) {
    const dir = join(box.dir, version)
    mkdirSync(dir)
    writeFileSync(join(dir, 'version'), version)
    await first.json('image', 'build', dir, '--name', 'shop', '--version', version)
  }
  const watched = disruptions(daemons)
  const took = ({ code, stderr }: CtlResult): void =>
    expect({ code, stderr: code === 0 ? '' : stderr }).toEqual({ code: 0, stderr: '' })

  const shop: Shops = {
    box,
    daemons,
    first,
    sickness,
    start: (version, ...flags) =>
      first.ctl(
        ...['rollout', 'start', ...GROUP, '--layer', 'app', '--image', `shop:${version}`],
        ...['--min-healthy', '100ms', '--deadline', '20s', '--timeout', '60s', ...flags],
      ),
    started: async (version, ...flags) => took(await shop.start(version, ...flags, '--detach')),
    status: () => first.json<RolloutStatusView>('rollout', 'status', ...GROUP),
    reaches(phase) {
      let seen: RolloutStatusView | undefined
      return eventually(
        `the rollout to be ${phase}`,
        async () => {
          seen = await shop.status()
          return seen.phase === phase && seen
        },
        { seconds: 60, everyMs: 100, seen: () => seen },
      )
    },
    verb: async (...args) => took(await first.ctl('rollout', ...args, ...GROUP)),
    explain: async name => (await first.json<{ reason: string }>('rollout', 'explain', name)).reason,
    disruptions: () => watched.list(),
    forget: () => watched.forget(),
  }
  return shop
}
