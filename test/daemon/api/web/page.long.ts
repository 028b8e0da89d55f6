import type { Browser } from 'playwright-core'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { eventually } from '../../../support/wait.ts'
import { describeInBrowser } from './in-browser.ts'
import { DESK, PHONE, type Served, seriousIn, servePage, showFleet, startBrowser, watchFor } from './support.ts'

// Checks every view in both colour schemes, at desktop and phone size. This is too slow to run in `npm test`.

const PARTS = [
  '',
  '#/fleet',
  '#/apps/web/app',
  '#/members',
  '#/members/MEMBER',
  '#/rollouts',
  '#/rollouts/web',
  '#/images',
  '#/images/IMAGE',
  '#/divergence',
  '#/events',
  '#/audit',
]

describeInBrowser('every web UI view, with 5 and with 600 members', () => {
  let browser: Browser
  let served: Served
  beforeAll(async () => {
    served = await servePage()
    browser = await startBrowser()
    const { handlers: service } = served.fake
    const build = { path: '/srv/shop', name: 'shop', version: 'v2', kind: 'tree', labels: {}, provenance: {} } as const
    await service['POST /v1/images/build']({ body: build }, async () => undefined, AbortSignal.timeout(1_000))
    served.fake.deliver('deploy', Buffer.from('v2'))
  })
  afterAll(async () => {
    await browser?.close()
    await served?.close()
  })

  const sizes = [5, 600].flatMap(count =>
    (['light', 'dark'] as const).flatMap(colorScheme => [
      { count, colorScheme, size: 'desk', options: { viewport: DESK } },
      { count, colorScheme, size: 'phone', options: PHONE },
    ]),
  )
  test.each(sizes)(
    'has no serious axe violations, console errors or overflow: $count members, $colorScheme, $size',
    async ({ count, colorScheme, options }) => {
      showFleet(served, count)
      const context = await browser.newContext({ ...options, colorScheme })
      const page = await context.newPage()
      const wrong = watchFor(page, served.url)
      for (const part of PARTS) {
        await page.goto('about:blank')
        const [image] = served.fake.images.keys()
        await page.goto(`${served.url}${part.replace('MEMBER', served.fake.members[3]!.id).replace('IMAGE', image!)}`)
        await page.locator('h1').waitFor()
        await eventually('every answer', async () => (await page.getByText('Loading …').count()) === 0)
        expect(await seriousIn(page), part).toEqual([])
        expect(
          await page.evaluate('document.documentElement.scrollWidth - document.documentElement.clientWidth'),
          part,
        ).toBe(0)
      }
      expect(wrong).toEqual([])
      await context.close()
    },
  )
})
