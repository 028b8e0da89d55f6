import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { Finding } from '../../../cli/doctor/types.ts'
import { CHROMIUM, PHONE, seriousIn, startBrowser } from '../../daemon/api/web/support.ts'
import type { CtlRun } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { statuses } from '../support.ts'
import { lanFleet, type Machine, POLL, runPrinted, served } from './lan-fleet.ts'

const WEB = '127.0.0.1:7980'
const SLOW = { rollout: { minHealthy: '5s' } }
const SHOP = '--group web --app shop'
/** If set, the directory in which each test saves a screenshot of the web UI. */
const SCREENSHOTS = process.env.FLEETD_TEST_SCREENSHOTS

interface Diagnosis {
  readonly cause: string
  /** The expected remedy: a suggested command, or the text of the advice if there is no command. */
  readonly remedy: string
  /** The host that `rollout explain` is asked about. */
  readonly about: Machine
  /** The deploy command that must also print the diagnosis. Omitted if the problem arises after the last deploy. */
  readonly deploy?: CtlRun
}

async function fleetOnV1(check?: string) {
  const fleet = await lanFleet(3, ['--web', WEB])
  expect(await fleet.live[0].ctl(...fleet.release('v1', { check }))).toMatchObject({ code: 0 })
  return fleet
}

async function expectOnPage({ host, dir }: Machine, texts: readonly string[]): Promise<void> {
  const chromium = join(dir, '..', 'chromium')
  writeFileSync(chromium, `#!/bin/sh\nexec ${host.within.join(' ')} ${CHROMIUM} "$@"\n`, { mode: 0o755 })
  const browser = await startBrowser(chromium)
  try {
    const page = await browser.newPage(PHONE)
    await page.goto(`http://${WEB}/#/apps`)
    for (const text of texts) await expect.poll(() => page.locator('main').textContent(), POLL).toContain(text)
    expect(await seriousIn(page)).toEqual([])
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(PHONE.viewport.width)
    if (SCREENSHOTS !== undefined) await page.screenshot({ path: join(SCREENSHOTS, `${texts[0]}.png`) })
  } finally {
    await browser.close()
  }
}

/** Waits until every command and the web UI show the cause and the remedy. Returns the output of `status`. */
async function expectEverywhere(here: Machine, { cause, remedy, about, deploy }: Diagnosis): Promise<string> {
  const outputOf = async (...args: string[]): Promise<string> => (await here.ctl(...args)).stdout
  for (const text of [cause, remedy]) await deploy?.prints(text)
  for (const args of [['status'], ['rollout', 'explain', about.name], ['doctor']])
    await expect
      .poll(() => outputOf(...args), POLL)
      .toSatisfy((output: string) => output.includes(cause) && output.includes(remedy), args.join(' '))
  if (remedy.startsWith('fleetctl')) {
    const findings: Finding[] = JSON.parse(await outputOf('doctor', '--format', 'json')).findings
    expect(findings.find(({ what }) => what.includes(cause))?.run).toContain(remedy)
  }
  await expectOnPage(here, [cause, remedy])
  return outputOf('status')
}

async function cutOff(victim: Machine, here: Machine): Promise<void> {
  victim.host.cable('eth0', 'down')
  await expect.poll(async () => (await statuses(here)).get(victim.name), POLL).toBe('failed')
}

const expectNoProblem = (here: Machine): Promise<void> =>
  expect.poll(() => here.ctl('doctor'), POLL).toMatchObject({ code: 0 })

const NEEDS = [...NAMESPACES, 'busybox', 'curl', CHROMIUM]

describe.skipIf(lacks(...NEEDS))(
  'diagnosis in deploy, status, explain, doctor and the web UI',
  { timeout: 400_000 },
  () => {
    test('reports a drained host that exhausts the disruption budget', async () => {
      const { live, release, allServe } = await fleetOnV1()
      const [here, , drained] = live
      expect(await here.ctl('node', 'drain', 'n2', '--reason', 'new disk')).toMatchObject({ code: 0 })
      const deploy = here.ctl(...release('v2'))
      const diagnosis = { cause: 'n2 is drained', remedy: 'fleetctl node undrain n2', about: drained, deploy }
      await runPrinted(here, await expectEverywhere(here, diagnosis), 'node undrain')
      expect(await deploy).toMatchObject({ code: 0 })
      await allServe('v2')
    })

    test('the commands suggested for a failed host and for an aborted rollout fix the problem', async () => {
      const { live, release, allServe } = await fleetOnV1()
      const [here, waiting, victim] = live
      await cutOff(victim, here)
      const deploy = here.ctl(...release('v2'))
      const failed = { cause: 'n2 is down', remedy: 'fleetctl force-leave n2', about: waiting, deploy }
      await runPrinted(here, await expectEverywhere(here, failed), 'force-leave')
      expect(await deploy).toMatchObject({ code: 0 })

      const closed = ['--window', `0 ${(new Date().getUTCHours() + 12) % 24} * * */1h/UTC`, '--detach']
      expect(await here.ctl('rollout', 'start', '--layer', 'shop', '--image', 'shop:v1', ...closed)).toMatchObject({
        code: 0,
      })
      expect(await here.ctl('rollout', 'abort')).toMatchObject({ code: 0 })
      victim.host.cable('eth0', 'up')
      await victim.restart()
      const held = { cause: 'generation 3 was aborted', remedy: 'fleetctl rollout', about: victim }
      await runPrinted(here, await expectEverywhere(here, held), 'rollout')
      await allServe('v2')
      await expectNoProblem(here)
    })

    test('reports a host that dies holding a permit, and advises readmitting it when it returns written off', async () => {
      const { live, release, allServe } = await fleetOnV1()
      const [here, victim] = live
      const deploy = here.ctl(...release('v2', SLOW))
      await expect.poll(() => served(victim), POLL).toBe('v2')
      await cutOff(victim, here)
      const cause = `${victim.name} is down and holds permit`
      const remedy = `fleetctl node write-off ${victim.name} --reason gone`
      const status = await expectEverywhere(here, { cause, remedy, about: victim, deploy })
      expect((await here.ctl('doctor')).stdout).not.toContain('force-leave')
      await runPrinted(here, status, 'node write-off')
      expect(await deploy).toMatchObject({ code: 0 })

      victim.host.cable('eth0', 'up')
      await expect.poll(async () => (await statuses(here)).get(victim.name), POLL).toBe('alive')
      const next = here.ctl(...release('v3'))
      expect(await next).toMatchObject({ code: 0 })
      const back = { cause: 'was written off', remedy: `fleetctl node readmit ${victim.name}`, about: victim }
      await runPrinted(here, await expectEverywhere(here, { ...back, deploy: next }), 'node readmit')
      await allServe('v3')
      await expectNoProblem(here)
    })

    test('reports a dead host whose permit the voters will reclaim', async () => {
      const { live, release, reclaimAfter } = await fleetOnV1()
      const [here, , victim] = live
      await reclaimAfter('1m')
      expect(await here.ctl('node', 'drain', 'n2', '--reason', 'new disk')).toMatchObject({ code: 0 })
      await cutOff(victim, here)
      const remedy = 'rollouts continue without this host once it has been gone for 1m'
      const { stdout } = await here.ctl('doctor')
      expect(stdout).toContain(remedy)
      expect(stdout).not.toMatch(/write-off|force-leave/)
      const deploy = here.ctl(...release('v2'))
      await expectEverywhere(here, { cause: 'n2 is down and holds permit', remedy, about: victim, deploy })
      expect(await deploy).toMatchObject({ code: 0 })
    })

    test('reports an unhealthy host that exhausts the disruption budget', async () => {
      const check = 'test ! -e "$FLEET_DATA/broken"'
      const { live, release } = await fleetOnV1(check)
      const [here, , victim] = live
      expect(await here.ctl('tags', '--set', 'ring=first')).toMatchObject({ code: 0 })
      expect(await here.ctl(...release('v2', { check }))).toMatchObject({ code: 0 })
      const broken = join(victim.dir, 'data/shop/broken')
      writeFileSync(broken, '')
      await expect
        .poll(async () => (await here.json('members')).members, POLL)
        .toContainEqual(expect.objectContaining({ health: 'failing' }))
      // Exclude the failing host, because the rollout would otherwise update that host first and never be blocked.
      const others = ['--select', 'ring=first', '--max-unavailable', '1', '--min-healthy', '1s']
      const deploy = here.ctl('rollout', 'start', '--layer', 'shop', '--image', 'shop:v1', ...others)
      const diagnosis = { cause: 'n2 fails its checks', remedy: 'fleetctl status', about: victim, deploy }
      expect(await expectEverywhere(here, diagnosis)).toMatch(/shop on n2: .*broken/)
      rmSync(broken)
      expect(await deploy).toMatchObject({ code: 0 })
    })

    test('reports a rollout that an operator paused', async () => {
      const { live, release, firstOn, allServe } = await fleetOnV1()
      const deploy = live[0].ctl(...release('v2', SLOW))
      await firstOn('v2')
      const [here, about] = live
      expect(await here.ctl('rollout', 'pause', '--reason', 'lunch')).toMatchObject({ code: 0 })
      const diagnosis = { cause: 'lunch', remedy: `fleetctl rollout resume ${SHOP}`, about, deploy }
      await runPrinted(here, await expectEverywhere(here, diagnosis), 'rollout resume')
      await allServe('v2')
      await expectNoProblem(here)
    })

    test.each([
      ['undo', 'rolled-back'],
      ['abort', 'aborted'],
    ])('doctor prints a working command to %s a paused rollout', async (verb, phase) => {
      const { live, release, firstOn, status } = await fleetOnV1()
      const deploy = live[0].ctl(...release('v2', SLOW))
      await firstOn('v2')
      const [here] = live
      expect(await here.ctl('rollout', 'pause')).toMatchObject({ code: 0 })
      expect(await deploy).toMatchObject({ code: 4 })
      await expect
        .poll(async () => (await here.ctl('rollout', 'explain', here.name)).stdout, POLL)
        .toContain('the rollout is paused; to resume the rollout')
      await runPrinted(here, (await here.ctl('doctor')).stdout, `rollout ${verb}`)
      await expect.poll(status, POLL).toMatchObject({ phase })
    })

    test('reports a rollout stalled by a failing drain hook, and advises a retry', async () => {
      const { box, live, release, allServe } = await lanFleet(3)
      const [here] = live
      const broken = join(box.dir, 'broken')
      const hooks = { drain: `test ! -e ${broken}` }
      expect(await here.ctl(...release('v1', { hooks }))).toMatchObject({ code: 0 })
      writeFileSync(broken, '')
      const deploy = await here.ctl(...release('v2', { hooks, rollout: { deadline: '10s', progressDeadline: '1s' } }))
      expect(deploy.code).toBe(4)
      const { stdout } = await here.ctl('doctor')
      expect(stdout).toContain(`To retry a drain hook that failed, run: fleetctl rollout resume ${SHOP}`)
      rmSync(broken)
      await runPrinted(here, stdout, 'rollout resume')
      await allServe('v2')
      await expectNoProblem(here)
    })

    test('reports that a rollout paused by a failure cannot be resumed', async () => {
      const { live, release, allServe } = await lanFleet(3, ['--web', WEB])
      const [here, , about] = live
      await here.ctl(...release('v1', { check: 'false', rollout: { deadline: '5s' } }))
      // Use `rollout start`, which, unlike `deploy`, pauses when an app's first release fails.
      const again = ['--group', 'web', '--layer', 'shop', '--image', 'shop:v1', '--force', '--max-failed', '1']
      const deploy = here.ctl('rollout', 'start', ...again, '--deadline', '5s', '--min-healthy', '1s')
      expect(await deploy).toMatchObject({ code: 4 })
      const diagnosis = { cause: 'no previous image', remedy: `fleetctl rollout abort ${SHOP}`, about, deploy }
      const status = await expectEverywhere(here, diagnosis)
      expect((await deploy).stderr + (await here.ctl('doctor')).stdout).not.toMatch(/rollout (resume|undo)/)
      await runPrinted(here, status, 'rollout abort')
      expect(await here.ctl(...release('v2'))).toMatchObject({ code: 0 })
      await allServe('v2')
    })

    test('reports a rollout that was aborted halfway', async () => {
      const { live, release, firstOn, allServe, status } = await fleetOnV1()
      const deploy = live[0].ctl(...release('v2', SLOW))
      const about = await firstOn('v2')
      const [here] = live
      await expect.poll(status, POLL).toMatchObject({ ok: 1 })
      expect(await here.ctl('rollout', 'abort')).toMatchObject({ code: 0 })
      const diagnosis = { cause: 'was aborted', remedy: `fleetctl rollout undo ${SHOP}`, about, deploy }
      await runPrinted(here, await expectEverywhere(here, diagnosis), 'rollout undo')
      await allServe('v1')
      await expectNoProblem(here)
    })

    test('reports a rollout stalled by a ready hook, and the rollout resumes once the hook passes', async () => {
      const { box, live, release, allServe } = await lanFleet(3)
      const [here] = live
      const gate = join(box.dir, 'gate')
      const hooks = { ready: `test -e ${gate} || exit 75` }
      expect(await here.ctl(...release('v1', { hooks }))).toMatchObject({ code: 0 })
      const deploy = await here.ctl(...release('v2', { hooks, rollout: { deadline: '10s', progressDeadline: '1s' } }))
      expect(deploy.code).toBe(4)
      const [command] = deploy.stderr.match(/fleetctl rollout explain n\d/)
      for (const other of ['status', 'doctor']) expect((await here.ctl(other)).stdout).toContain(command)
      expect((await here.ctl(...command.split(' ').slice(1))).stdout).toContain('ready')
      expect((await here.ctl(...release('v3'))).stderr).not.toContain('rollout resume')
      writeFileSync(gate, '')
      await allServe('v2')
      await expectNoProblem(here)
    })

    test('reports a lost quorum and suggests a recovery command that works', async () => {
      const { live, release, terminate, allServe } = await fleetOnV1()
      const [here, ...lost] = live
      lost.forEach(terminate)
      for (const each of lost) await cutOff(each, here)
      const remedy = 'fleetctl ledger recover web --lost n1 --lost n2 --reason "voters lost"'
      const diagnosis = { cause: 'group web has lost its quorum', remedy, about: here }
      const deploy = here.ctl(...release('v2'))
      await runPrinted(here, await expectEverywhere(here, { ...diagnosis, deploy }), 'ledger recover')
      expect(await here.ctl(...release('v2'))).toMatchObject({ code: 0 })
      await allServe('v2')
    })

    test('an isolated host reports a possible partition instead of advising a ledger recovery', async () => {
      const { live, release, allServe } = await fleetOnV1()
      const here = { ...(await live[0].restart({ zone: 'site' })), host: live[0].host }
      await expect.poll(async () => [...(await statuses(here)).values()], POLL).toEqual(['alive', 'alive', 'alive'])
      await expectNoProblem(here)
      here.host.cable('eth0', 'down')
      const remedy = 'fleetctl members --status failed'
      const diagnosis = { cause: 'this host may be on the minority side of a network partition', remedy, about: here }
      await expect.poll(async () => (await here.ctl(...remedy.split(' ').slice(1))).stdout, POLL).toMatch(/n1.*n2/s)
      const status = await expectEverywhere(here, { ...diagnosis, deploy: here.ctl(...release('v2')) })
      expect(status).not.toContain('ledger recover')
      here.host.cable('eth0', 'up')
      await expectNoProblem(here)
      expect(await here.ctl(...release('v2'))).toMatchObject({ code: 0 })
      await allServe('v2')
    })
  },
)
