import type { BrowserContextOptions } from 'playwright-core'
import { eventually } from '../../../support/wait.ts'
import { servePage, showFleet, showShop, startBrowser } from './support.ts'

/** Generates the web UI screenshots in docs/page. Run it with `npm run screenshots`. */
const DESK = { viewport: { width: 1000, height: 720 } }
const PHONE = { viewport: { width: 390, height: 760 }, isMobile: true, hasTouch: true }

const served = await servePage()
const browser = await startBrowser()

async function shoot(file: string, hash: string, options: BrowserContextOptions): Promise<void> {
  const context = await browser.newContext(options)
  const page = await context.newPage()
  await page.goto(`${served.url}${hash}`)
  await page.locator('.apps, .plots, .map, .row, .bar').first().waitFor()
  await eventually('every answer', async () => (await page.getByText('Loading …').count()) === 0)
  await page.screenshot({ path: `docs/page/${file}.png` })
  await context.close()
}

showShop(served)
await shoot('apps', '', DESK)
await shoot('apps-phone', '', PHONE)
await shoot('app', '#/apps/production/shop-web', { viewport: { width: 1000, height: 1160 } })
showFleet(served, 5_000)
await shoot('fleet-of-5000-dark', '#/fleet', { viewport: { width: 1000, height: 900 }, colorScheme: 'dark' })
showFleet(served, 60)
await shoot('rollout', '#/rollouts/web', DESK)
await shoot('divergence', '#/divergence', DESK)
await browser.close()
await served.close()
