import { mkdirSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleAgent } from '../../../build.mjs'
import type { RolloutStatusView } from '../../../protocol/index.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { disruptions, mostAtOnce } from '../../support/disruptions.ts'
import { eventually } from '../../support/wait.ts'

// Tests the `agent` driver with five daemons that upgrade themselves.

const LAUNCHER = resolve(import.meta.dirname, '../../../dist/fleetd-launcher')
const COUNT = 5
const GROUP = ['--group', 'web']

let box: Sandbox
let daemons: Daemon[]
let first: Daemon
let watched: ReturnType<typeof disruptions>

beforeAll(async () => {
  box = await sandbox()
  daemons = await box.fleet(COUNT, index => ({
    group: 'web',
    within: [LAUNCHER, join(box.dir, `n${index}`, 'layers/agent')],
    layers: {
      agent: { driver: 'agent', patience: '2s' },
      app: { driver: 'process', command: ['sleep', '3600'] },
    },
  }))
  first = daemons[0]!
  watched = disruptions(daemons)
  await everybodyIs('alive')
  mkdirSync(join(box.dir, 'app'))
  writeFileSync(join(box.dir, 'app/version'), 'v1')
  await first.json('image', 'build', join(box.dir, 'app'), '--name', 'app', '--version', 'v1')
  await build('1.0.1')
  await build('1.0.2')
  await broken('1.0.3', 'process.exit(9)')
  await broken('1.0.4', 'setInterval(() => undefined, 1000)')
  expect((await rollout('app', 'app:v1', '--strategy', 'at-once')).code).toBe(0)
  await reaches('done')
})
afterAll(() => box?.close())

/** Builds an image of this fleetd that reports another version. */
async function build(version: string): Promise<void> {
  const dir = join(box.dir, `fleetd-${version}`)
  await bundleAgent(dir, { version })
  await first.json('image', 'build', dir, '--name', 'fleetd', '--version', version)
}

/** Builds an image whose fleetd.js is a broken stub. */
async function broken(version: string, then: string): Promise<void> {
  const dir = join(box.dir, `fleetd-${version}`)
  mkdirSync(dir)
  writeFileSync(join(dir, 'fleetd.js'), `#!/usr/bin/env node\n${then}\n`, { mode: 0o755 })
  await first.json('image', 'build', dir, '--name', 'fleetd', '--version', version)
}

const rollout = (layer: string, image: string, ...flags: string[]): Promise<CtlResult> =>
  first.ctl(
    ...['rollout', 'start', ...GROUP, '--layer', layer, '--image', image, '--detach'],
    // The deadline is long because the launcher runs `sync`, which also waits for the writes of other tests.
    ...['--min-healthy', '200ms', '--deadline', '2m', ...flags],
  )

async function everybodyIs(status: string): Promise<void> {
  for (const daemon of daemons)
    await eventually(`all to be ${status} at ${daemon.name}`, async () => {
      const { members } = await daemon.json<{ members: { status: string }[] }>('members')
      return members.filter(member => member.status === status).length === COUNT
    })
}

/** Waits until the rollout reaches `phase`. Tolerates a restart of the daemon being polled. */
function reaches(phase: RolloutStatusView['phase']): Promise<RolloutStatusView> {
  let seen: RolloutStatusView | undefined
  return eventually(
    `the rollout to be ${phase}`,
    async () => {
      seen = await first.json<RolloutStatusView>('rollout', 'status', ...GROUP)
      return seen.phase === phase && seen
    },
    { seconds: 300, everyMs: 200, seen: () => seen },
  )
}

interface Self {
  readonly id: string
  readonly epoch: number
  readonly version: string
}
async function selves(): Promise<Self[]> {
  const all = await first.json<{ members: { id: string; name: string; epoch: number }[] }>('members')
  return Promise.all(
    daemons.map(async ({ name, json }) => {
      const { id, epoch } = all.members.find(member => member.name === name)!
      const { fleetd } = await json<{ fleetd: { version: string } | string }>('version')
      return { id, epoch, version: typeof fleetd === 'string' ? fleetd : fleetd.version }
    }),
  )
}

/** Returns the pids of the app layer's processes, which must keep running during an agent upgrade. */
const programs = (): number[] =>
  readdirSync('/proc')
    .map(Number)
    .filter(pid => {
      try {
        return Number.isInteger(pid) && /\/layers\/app\/slots\//.test(within(readlinkSync(`/proc/${pid}/cwd`)))
      } catch {
        return false
      }
    })
    .sort()
const within = (path: string): string => (path.startsWith(box.dir) ? path : '')

async function replacedBy(version: string): Promise<void> {
  watched.forget()
  const [before, running] = [await selves(), programs()]
  expect((await rollout('agent', `fleetd:${version}`)).code).toBe(0)
  expect(await reaches('done')).toMatchObject({ ok: COUNT, failed: 0, permits: [] })
  await everybodyIs('alive')
  const after = await selves()
  expect(after.map(self => self.version)).toEqual(Array(COUNT).fill(version))
  expect(after.map(self => self.id)).toEqual(before.map(self => self.id))
  for (const [index, self] of after.entries()) expect(self.epoch).toBeGreaterThan(before[index]!.epoch)
  const list = watched.list()
  expect(list).toHaveLength(COUNT)
  expect(list.every(({ end }) => Number.isFinite(end))).toBe(true)
  expect(mostAtOnce(list)).toBe(1)
  expect(programs()).toEqual(running)
}

test('upgrades five daemons one at a time, keeping their node IDs and running programs', async () => {
  await replacedBy('1.0.1')
}, 400_000)

test('upgrades the daemons from one fleetd image to a newer one', async () => {
  await replacedBy('1.0.2')
}, 400_000)

test.each([
  ['exits immediately', '1.0.3', /it exited 3 times/],
  ['hangs', '1.0.4', /did not become healthy within/],
])(
  'if a new fleetd version %s, the host returns to the old version and the rollout rolls back',
  async (_, version, why) => {
    watched.forget()
    const before = await selves()
    const { code, stderr } = await rollout('agent', `fleetd:${version}`, '--max-failed', '1', '--deadline', '4s')
    expect({ code, stderr: code === 0 ? '' : stderr }).toEqual({ code: 0, stderr: '' })
    const undone = await reaches('rolled-back')
    expect(undone).toMatchObject({ failed: 1, permits: [] })
    expect(undone.reason).toMatch(why)
    await everybodyIs('alive')
    const after = await selves()
    expect(after.map(({ id, version }) => ({ id, version }))).toEqual(
      before.map(({ id, version }) => ({ id, version })),
    )
    // Only one daemon restarted, so the others keep their epoch.
    expect(after.filter((self, index) => self.epoch !== before[index]!.epoch)).toHaveLength(1)
    expect(watched.list()).toHaveLength(1)
  },
  400_000,
)
