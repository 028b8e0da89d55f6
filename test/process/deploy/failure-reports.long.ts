import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, test } from 'vitest'
import type { RolloutStatusView } from '../../../protocol/index.ts'
import { type CtlRun, type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, PATIENT, webFleet, writeFiles } from './fleet.ts'

// Tests what `fleetctl deploy` prints about a release that fails. Each test has an app of its own.

const GOOD = { run: { command: 'echo good start; trap "echo good stop; exit" TERM; sleep 3600 & wait' } }
const AT_ONCE = { ...PATIENT, strategy: 'at-once' }
const SHORT = { minHealthy: '3s', deadline: '6s' }

let box: Sandbox
let hosts: [Daemon, ...Daemon[]]
beforeAll(async () => {
  box = await sandbox()
  hosts = await webFleet(box, 3)
})
afterAll(() => box?.close())

const release = (name: string, version: string, file: object): CtlRun =>
  deploy(
    hosts[0],
    writeFiles(join(box.dir, name), { version }),
    { name, rollout: SHORT, ...file },
    '--version',
    version,
  )

/** The distinct lines of program output that fleetctl quoted. */
const quotedIn = (text: string): string[] => [
  ...new Set([...text.matchAll(/^ {2}\| (.*)$/gm)].map(([, line]) => line!)),
]

test.concurrent.for([
  ['exits', { command: 'echo no config; exit 7' }, /: the program ended \(exit 7\)$/m, ['no config']],
  ['silent', { command: 'exit 3' }, /\(exit 3\)\n {2}the program wrote nothing\n/, []],
  ['missing', { command: ['no-such-program'] }, /the command cannot be run: .*cannot find no-such-program/, []],
  [
    'unhealthy',
    { command: 'echo listening; exec sleep 3600', checks: [{ exec: 'echo no table; false', interval: '500ms' }] },
    /not healthy within 6 s: .*no table/,
    ['listening'],
  ],
] as const)(
  'reports the release "%s" with its own output and cause',
  async ([name, run, cause, output], { expect }) => {
    expectExit(await release(name, '1', { ...GOOD, rollout: AT_ONCE }), 0)
    const failed = await release(name, '2', { run })
    expectExit(failed, 3)
    expect(failed.stderr).toMatch(cause)
    expect(quotedIn(failed.stdout + failed.stderr)).toEqual(output)
  },
)

test.concurrent('does not quote an earlier release that failed with similar output', async ({ expect }) => {
  const on = { placement: { hosts: ['n0'] } }
  const noisy = await release('first', '1', { ...on, run: { command: 'seq 1000 1200; echo no config; exit 1' } })
  expectExit(noisy, 1)
  expect(quotedIn(noisy.stderr).at(-1)).toBe('no config')
  const silent = await release('first', '2', { ...on, run: { command: 'exit 2' } })
  expectExit(silent, 1)
  expect(silent.stderr).toMatch(/\(exit 2\)\n {2}the program wrote nothing\n/)
  expect(quotedIn(silent.stdout)).toEqual([])
})

test.concurrent('quotes only the preDeploy command that failed', async ({ expect }) => {
  const file = { ...GOOD, placement: { hosts: ['n0'] } }
  expectExit(await release('migrates', '1', { ...file, rollout: PATIENT, preDeploy: 'echo migrated' }), 0)
  const failed = await release('migrates', '2', { ...file, preDeploy: 'echo locked; exit 4' })
  expectExit(failed, 3)
  expect(failed.stderr).toContain('the preDeploy or one-shot command on n0 failed with exit code 4')
  expect(quotedIn(failed.stdout)).toEqual(['locked'])
})

test.concurrent('blames only the host that failed, and not those that the rollback interrupts', async ({ expect }) => {
  expectExit(await release('several', '1', { ...GOOD, rollout: AT_ONCE }), 0)
  const run = { command: 'case $FLEET_DATA in */n1/*) echo no disk; exit 1; esac; echo fine; exec sleep 3600' }
  const failed = await release('several', '2', { run, rollout: { ...AT_ONCE, minHealthy: '100s', deadline: '120s' } })
  expectExit(failed, 3)
  expect(failed.stdout.match(/: rolling back$/gm)).toHaveLength(3)
  expect((failed.stdout + failed.stderr).match(/^.*failed.*$/gm)).toEqual([
    'n1: failed',
    expect.stringMatching(/^n1 failed: /),
  ])
  expect(quotedIn(failed.stderr)).toEqual(['no disk'])
  expect(await getJson<RolloutStatusView>(hosts[0], '/v1/rollouts/web?app=several')).toMatchObject({ failed: 1 })
})

test.concurrent('does not report an exit of the restored release as one of the new release', async ({ expect }) => {
  const [crash, bad] = [join(box.dir, 'crash-once'), join(box.dir, 'bad')]
  const once = `if [ -e ${crash} ] && mkdir "$FLEET_DATA/crashed" 2>&-; then sleep 1; echo old crash; exit 9; fi`
  expectExit(await release('restored', '1', { run: { command: `${once}; exec sleep 3600` }, rollout: AT_ONCE }), 0)
  const run = { command: 'exec sleep 3600', checks: [{ exec: `test ! -e ${bad}`, interval: '500ms' }] }
  const second = release('restored', '2', { run, rollout: { minHealthy: '3s', deadline: '15s' } })
  await second.prints(': healthy')
  writeFileSync(crash, '')
  writeFileSync(bad, '')
  const failed = await second
  expectExit(failed, 3)
  expect(hosts.some(({ dir }) => existsSync(join(dir, 'data/restored/crashed')))).toBe(true)
  expect(failed.stdout + failed.stderr).not.toMatch(/old crash|exit 9/)
})

test('quotes only the new release if the daemon restarts while it checks that release', async ({ expect }) => {
  const on = { placement: { hosts: ['n2'] } }
  expectExit(await release('adopted', '1', { ...GOOD, ...on, rollout: PATIENT }), 0)
  const run = { command: 'echo listening; touch "$FLEET_DATA/up"; exec sleep 3600', checks: [{ exec: 'false' }] }
  const second = release('adopted', '2', { ...on, run, rollout: { minHealthy: '1s', deadline: '10s' } })
  await eventually('the release to start', () => existsSync(join(hosts[2]!.dir, 'data/adopted/up')), { seconds: 90 })
  hosts[2] = await hosts[2]!.restart()
  const failed = await second
  expectExit(failed, 3)
  expect(quotedIn(failed.stderr)).toEqual(['listening'])
})
