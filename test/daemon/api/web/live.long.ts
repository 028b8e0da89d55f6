import { rmSync, writeFileSync } from 'node:fs'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Shops, shops } from '../../../process/shops.ts'
import { freePort } from '../../../support/ports.ts'
import { describeInBrowser } from './in-browser.ts'
import { DESK, seriousIn, startBrowser, watchFor } from './support.ts'

// Tests a real daemon's web UI while four daemons roll out an image and roll it back.

describeInBrowser('web UI during a rollout', () => {
  let shop: Shops
  let browser: Browser
  let page: Page
  let wrong: string[]
  beforeAll(async () => {
    const port = await freePort()
    shop = await shops(['--web', `127.0.0.1:${port}`])
    expect((await shop.start('v1', '--strategy', 'at-once')).code).toBe(0)
    browser = await startBrowser()
    page = await browser.newPage({ viewport: DESK })
    page.setDefaultTimeout(60_000)
    const url = `http://127.0.0.1:${port}/`
    wrong = watchFor(page, url)
    await page.goto(`${url}#/rollouts/web`)
    await page.getByRole('heading', { name: 'Rollout of web' }).waitFor()
  })
  afterAll(async () => {
    await browser?.close()
    await shop?.box.close()
  })

  const bar = (label: string, says: RegExp): Promise<void> =>
    page.getByRole('img', { name: new RegExp(`^${label}:${says.source}`) }).waitFor()
  const phase = (is: string): Promise<void> => page.locator(`.phase.${is}`).waitFor()
  const holds = (name: string): Promise<void> =>
    page.getByRole('row', { name: new RegExp(`^${name} replace`) }).waitFor()
  const reason = (text: RegExp): Promise<void> => page.locator('.whys dd', { hasText: text }).first().waitFor()
  const nobodyHolds = (): Promise<void> => page.getByText('No host holds a permit').waitFor()

  test("shows a rollout's waves, permit holders and wait reasons live", async () => {
    await phase('done')
    await bar('Progress', / 4 on it$/)
    // n3 is updated first, and its new version is unhealthy while this file exists.
    writeFileSync(shop.sickness('n3'), '')
    await shop.started('v2', '--strategy', 'waves', '--waves', '1,50%', '--soak', '1h', '--order-by', 'place')
    await phase('rolling')
    await holds('n3')
    await bar('Progress', / 1 being replaced, 3 to go$/)
    await bar('Wave 1', / 1 to go$/)
    await bar('Wave 3', / 2 to go$/)
    await reason(/wave 1 is in progress/)
    rmSync(shop.sickness('n3'))
    await phase('soaking')
    await nobodyHolds()
    await bar('Wave 1', / 1 on it$/)
    await page.getByText(/1 member · soaking for another/).waitFor()
    await reason(/wave 1 of 3 must stay healthy/)
    expect(await seriousIn(page)).toEqual([])
  })

  test('updates the page live during a rollback to the previous image', async () => {
    writeFileSync(shop.sickness('n2'), '')
    await shop.verb('promote')
    await holds('n2')
    await bar('Progress', / 1 on it, 1 being replaced, 2 to go$/)
    await shop.verb('undo')
    rmSync(shop.sickness('n2'))
    await phase('reversing')
    await page.getByText('being undone', { exact: true }).waitFor()
    await phase('rolled-back')
    await nobodyHolds()
    await page
      .getByRole('grid', { name: 'Members of web' })
      .getByRole('row', { name: /n3 .*shop:v1/ })
      .waitFor()
    expect(wrong).toEqual([])
  })
})
