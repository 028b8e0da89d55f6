import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { deployOf, POLL } from '../../../process/apps/support.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../../../support/daemons.ts'
import { freePort } from '../../../support/ports.ts'
import { describeInBrowser } from './in-browser.ts'
import { PHONE, seriousIn, startBrowser, watchFor } from './support.ts'

// Tests a real daemon's web UI at phone size while an app is deployed, fails to upgrade and crashes.

describeInBrowser('web UI with a deployed app', () => {
  let box: Sandbox
  let daemons: Daemon[]
  let browser: Browser
  let page: Page
  let url: string
  let wrong: string[]

  function deploy(command: string): Promise<CtlResult> {
    const project = join(box.dir, 'shop')
    mkdirSync(project, { recursive: true })
    const rollout = { strategy: 'at-once', minHealthy: '1s', deadline: '8s' }
    const file = { name: 'shop', source: '.', preDeploy: 'echo migrated', run: { command }, rollout }
    writeFileSync(join(project, 'deploy.yaml'), stringify(file))
    writeFileSync(join(project, 'index.html'), 'shop')
    return daemons[0]!.ctl('deploy', project, '--group', 'web')
  }

  async function expectUsable(): Promise<void> {
    expect(await seriousIn(page)).toEqual([])
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(PHONE.viewport.width)
    expect(wrong).toEqual([])
  }

  beforeAll(async () => {
    const port = await freePort()
    box = await sandbox()
    daemons = await box.fleet(2, at => ({ group: 'web', flags: at === 0 ? ['--web', `127.0.0.1:${port}`] : [] }))
    const serve = `echo '<b>serving</b>'; until test -e "$FLEET_DATA/crash"; do sleep 0.2; done; exit 1`
    expect(await deploy(serve)).toMatchObject({ code: 0 })
    browser = await startBrowser()
    page = await browser.newPage({ ...PHONE, colorScheme: 'dark' })
    url = `http://127.0.0.1:${port}/`
    wrong = watchFor(page, url)
  })
  afterAll(async () => {
    await browser?.close()
    await box?.close()
  })

  test("shows the logs of every host and labels job output with the job's name", async () => {
    await page.goto(`${url}#/apps/web/shop`)
    for (const host of ['n0', 'n1']) await page.getByText(`${host} <b>serving</b>`).waitFor()
    await page.getByText(/n\d preDeploy migrated/).waitFor()
    await page.getByText('2 of 2 healthy').waitFor()
    await expectUsable()
  })

  test("shows a rollout's stages and the last log lines of the failed program", async () => {
    await page.goto(`${url}#/rollouts/web`)
    const deployed = deploy('echo "cannot reach the database"; exit 1')
    await page
      .locator('.hosts li', { hasText: /starting|checking/ })
      .first()
      .waitFor()
    expect(await deployed).toMatchObject({ code: 3 })
    await page.locator('.hosts pre', { hasText: 'cannot reach the database' }).first().waitFor()
    await page.getByRole('heading', { name: 'Earlier rollouts' }).waitFor()
    await expectUsable()
  })

  test('shows the placement rule and the host of an app that is restricted to one host', async () => {
    const placement = { replicas: 1, hosts: ['n1'] }
    expect(await daemons[0]!.ctl(...deployOf(box, 'worker', 'v1', { placement }))).toMatchObject({ code: 0 })
    await page.goto(`${url}#/apps/web/worker`)
    const instances = page.locator('section', { hasText: '1 replica among n1' })
    await expect.poll(() => instances.getByRole('rowheader').allTextContents(), POLL).toEqual(['n1'])
    await expectUsable()
  })

  test('shows that an app runs nowhere, and waits for the host with its data', async () => {
    const tags = async (...flags: string[]) =>
      expect(await daemons[0]!.ctl('tags', ...flags)).toMatchObject({ code: 0 })
    await tags('--set', 'role=db')
    const placement = { tags: { role: 'db' } }
    expect(await daemons[0]!.ctl(...deployOf(box, 'db', 'v1', { placement }))).toMatchObject({ code: 0 })
    // The voters turn failover off once they have recorded the data.
    await expect.poll(async () => (await daemons[0]!.json('status', 'db')).apps[0].placement.failover, POLL).toBeNull()
    await tags('--delete', 'role')
    await page.goto(`${url}#/apps`)
    const problems = page.locator('.troubles li', { hasText: /db in web (runs|is) / })
    await expect
      .poll(() => problems.allTextContents(), POLL)
      .toEqual([expect.stringContaining('db waits for the host with its data: n0 (outside the placement)')])
    await expectUsable()
  })

  test('shows a crash-looping program as failing, with the reason', async () => {
    writeFileSync(join(daemons[1]!.dir, 'data/shop/crash'), '')
    await page.goto(url)
    await page.getByRole('row', { name: /^shop 1 of 2 healthy/ }).waitFor()
    await page.locator('.troubles .is-problem', { hasText: /shop.*n1.*exit 1/ }).waitFor()
    await expectUsable()
  })
})
