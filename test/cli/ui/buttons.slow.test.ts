// Drives `fleetctl ui` in Chromium, against real daemons with 30 apps in two groups. The tests build on each other.
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { revisionOf } from '../../../protocol/api/page-actions.ts'
import { type AppView, formatKeyFile, generateKeyPair } from '../../../protocol/index.ts'
import { describeInBrowser } from '../../daemon/api/web/in-browser.ts'
import { DESK, PHONE, seriousIn, startBrowser } from '../../daemon/api/web/support.ts'
import { POLL, running } from '../../process/apps/support.ts'
import { type DeployerFleet, deployerFleet } from '../../process/deploy/deployer-fleet.ts'
import { expectExit, PATIENT, writeFiles } from '../../process/deploy/fleet.ts'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { runFleetctl } from '../../support/fleetctl.ts'
import { getJson } from '../../support/http.ts'
import { openUi } from './open.ts'
import { startUi, type Ui } from './support.ts'

describeInBrowser('fleetctl ui with 30 apps in two groups', () => {
  let box: Sandbox
  let fleet: DeployerFleet
  let operator: string[]
  let browser: Browser
  let page: Page
  let origin: string
  let wrong: string[]
  let child: ChildProcess

  const ctl = async (...args: string[]) => expectExit(await runFleetctl([...operator, ...args], { env: {} }), 0)

  function deploy(name: string, group: string, version: string, more: object = {}, ...flags: string[]) {
    const command = `echo "$$ $VERSION" >> "$FLEET_DATA/starts"; echo "<b>$VERSION</b> is up"; exec sleep 3600`
    const file = { name, group, source: '.', run: { command, env: { VERSION: version } }, placement: { replicas: 1 } }
    const yaml = stringify({ ...file, rollout: PATIENT, ...more })
    const directory = writeFiles(join(box.dir, 'apps', group, name), { 'deploy.yaml': yaml, name })
    return ctl('deploy', directory, '--version', version, '--no-copy', ...flags)
  }

  async function open(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
    child?.kill()
    await page?.close()
    ;({ child, page, origin, wrong } = await openUi(browser, args, { HOME: box.dir, ...env }))
  }

  const appOf = async (name: string): Promise<AppView> =>
    (await getJson<{ apps: AppView[] }>(fleet.daemons[0]!, `/v1/apps?group=web&app=${name}`)).apps[0]!
  const generation = async (): Promise<number> => (await getJson(fleet.daemons[0]!, '/v1/rollouts/web')).generation
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  const confirm = (name: string) => page.getByRole('dialog').getByRole('button', { name })
  async function press(name: string, outcome: string): Promise<void> {
    await button(name).click()
    await confirm(name).click()
    await page.getByText(outcome).waitFor()
  }
  const shops = (): string[] => running(fleet.daemons.slice(0, 2), 'shop')

  async function act(ui: Ui, name: string, action: object) {
    const path = `/action.json?group=web&app=${name}`
    await ui.json(path, { id: crypto.randomUUID(), seen: revisionOf(await appOf(name)), action })
    await expect.poll(async () => (await ui.json(path)).state, POLL).not.toBe('running')
    return ui.json(path)
  }

  beforeAll(async () => {
    box = await sandbox()
    fleet = await deployerFleet(box, ['web', 'web', 'staging'])
    operator = ['--api', `unix:${fleet.daemons[0]!.socket}`, '--key', box.operatorKey]
    const fill = async (group: string, count: number): Promise<void> => {
      for (let at = 1; at <= count; at++) await deploy(`app${at}`, group, 'v1', {}, '--detach')
    }
    // Apps cost less in the group with one host.
    await Promise.all([fill('web', 2), fill('staging', 26)])
    await Promise.all([deploy('shop', 'web', 'v1'), deploy('shop', 'staging', 'v1')])
    // The second release of the last app in the last group passes its check until this file exists.
    const checks = [{ exec: `test ! -e ${box.dir}/broken`, interval: '500ms', failures: 1 }]
    const run = { command: `echo "$$ v2" >> "$FLEET_DATA/starts"; exec sleep 3600`, env: { VERSION: 'v2' }, checks }
    await deploy('shop', 'web', 'v2', { run: { ...run, restartAfter: '1h' } })
    writeFileSync(join(box.dir, 'broken'), '')
    browser = await startBrowser()
    await open(operator)
  })
  afterAll(async () => {
    child?.kill()
    await browser?.close()
    await box?.close()
  })

  test('the failing app is on the first screen, on a desktop and on a phone', async () => {
    const failing = page.locator('.troubles .is-problem').getByRole('link', { name: /shop/ })
    await failing.waitFor()
    await expect.poll(() => page.getByRole('cell', { name: '1 of 1 healthy' }).count(), POLL).toBe(29)
    expect(await page.getByRole('rowheader', { name: 'shop' }).count()).toBe(2)
    expect(page.url()).toBe(`${origin}/#/`)
    for (const size of [PHONE.viewport, DESK]) {
      await page.setViewportSize(size)
      const { y, height } = (await failing.boundingBox())!
      expect(y + height).toBeLessThan(size.height)
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(size.width)
    }
    await failing.click()
    await page.getByRole('heading', { name: 'shop in web' }).waitFor()
  })

  test('a rollback by button works, once for a double click, and the key never reaches the browser', async () => {
    const received: Promise<string>[] = []
    page.on('requestfinished', request => received.push(request.response().then(response => response!.text())))
    await page.getByText('run.env.VERSION: "v1" → "v2"').waitFor()
    const before = await generation()
    await button('Roll back').click()
    await page.getByRole('heading', { name: 'Roll shop in group web back to v1?' }).waitFor()
    expect(await seriousIn(page)).toEqual([])
    await page.evaluate('for (const _ of [1, 2]) document.querySelector("dialog form").requestSubmit()')
    await page.getByText('The rollback is done.').waitFor()
    await page.getByText('shop:v1 runs on 1 host').waitFor()
    expect([shops(), await generation()]).toEqual([['v1'], before + 1])
    await page.getByText('1 of 1 healthy').waitFor()
    await page.getByRole('region', { name: 'Output of shop' }).getByText('<b>v1</b> is up').first().waitFor()
    page.removeAllListeners('requestfinished')
    const secret = readFileSync(box.operatorKey, 'utf8').split('\n')[1]!
    expect((await Promise.all(received)).join()).not.toContain(secret)
    expect(wrong).toEqual([])
  })

  test('does nothing if the app has changed since the button was pressed', async () => {
    await button('Roll back to v2').click()
    await deploy('shop', 'web', 'v3')
    await confirm('Roll back').click()
    await page.getByText('shop has changed since the page showed it').waitFor()
    expect([shops(), (await appOf('shop')).rollout]).toEqual([['v3'], null])
  })

  test('scales by keyboard, and then stops and starts the app', async () => {
    await page.locator('.facts').getByText('v3').waitFor()
    await button('Scale').press('Enter')
    await page.getByLabel('Replicas').fill('2')
    // The page then learns that an action has ended before it sees what that has changed.
    await page.route(/\/v1\/apps\?/, async route => {
      const response = await route.fetch()
      await setTimeout(2_000)
      await route.fulfill({ response })
    })
    await page.keyboard.press('Enter')
    await page.getByText('The scaling is done.').waitFor()
    expect(shops()).toEqual(['v3', 'v3'])
    await press('Stop', 'The stop is done.')
    await page.unrouteAll({ behavior: 'wait' })
    expect(shops()).toEqual([])
    await press('Start', 'The start is done.')
    expect(shops()).toEqual(['v3', 'v3'])
  })

  test('promotes a rollout that soaks, and undoes another', async () => {
    const rollout = { ...PATIENT, strategy: 'waves', waves: [1], soak: '1h' }
    const soak = async (version: string): Promise<void> => {
      await deploy('shop', 'web', version, { placement: { replicas: 2 }, rollout }, '--detach')
      await page.locator('.facts', { hasText: `→ ${version} soaking` }).waitFor()
    }
    await soak('v4')
    await press('Promote', 'The promotion is done.')
    await expect.poll(async () => (await appOf('shop')).target?.version, POLL).toBe('shop:v4')
    await soak('v5')
    await press('Roll back', 'The rollback is done.')
    expect(shops()).toEqual(['v4', 'v4'])
  })

  test('over TLS, a deployer key with a passphrase sees and restarts only its own app', async () => {
    const key = join(box.dir, 'deployer.key')
    writeFileSync(key, formatKeyFile(fleet.key, 'open sesame'), { mode: 0o600 })
    const env = { FLEETCTL_PASSPHRASE: 'open sesame' }
    await open(['--api', fleet.address, '--api-fingerprint', fleet.fingerprint, '--key', key], env)
    await page.getByRole('heading', { name: 'Group web' }).waitFor()
    expect(await page.getByRole('rowheader').allTextContents()).toEqual(['shop'])
    await page.getByRole('rowheader').getByRole('link').click()
    await press('Restart', 'shop:v4 was restarted on 2 hosts')
    const local = await startUi(operator.with(-1, key), env)
    expect((await local.json('/rights.json?group=web&app=app1')).refusal).toContain('may only deploy')
    expect(await act(local, 'app1', { verb: 'restart' })).toMatchObject({ state: 'failed' })
  })

  test('shows the command that collects signatures, if the policy needs several', async () => {
    const { policy } = await getJson(fleet.daemons[0]!, '/v1/policy')
    const [second, file, signed] = ['second.key', 'policy.yaml', 'policy.signed'].map(name => join(box.dir, name))
    const key = generateKeyPair()
    writeFileSync(second, formatKeyFile(key), { mode: 0o600 })
    const operators = [...policy.operators, key.publicKey]
    writeFileSync(file, stringify({ operators, threshold: 2, publishers: policy.publishers, groups: policy.groups }))
    await ctl('policy', 'apply', file, '--sign', signed)
    expectExit(await runFleetctl([...operator.with(-1, second), 'policy', 'approve', signed], { env: {} }), 0)
    await open(operator)
    await page.goto(`${origin}/#/apps/web/app1`)
    await button('Restart').click()
    await page.getByText('fleetctl restart app1 --group web --sign plan.signed').waitFor()
    expect(await confirm('Restart').count()).toBe(0)
  })

  test('says so when the link is missing, and when fleetctl has ended', async () => {
    const stranger = await browser.newPage()
    await stranger.goto(origin)
    await stranger.getByText('needs the whole link').waitFor()
    child.kill('SIGINT')
    expect(await once(child, 'exit')).toEqual([0, null])
    await page.getByText('What you see may be out of date').waitFor()
  })
})
