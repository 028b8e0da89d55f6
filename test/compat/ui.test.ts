import { expect, onTestFinished, test } from 'vitest'
import { openUi } from '../cli/ui/open.ts'
import { describeInBrowser } from '../daemon/api/web/in-browser.ts'
import { startBrowser } from '../daemon/api/web/support.ts'
import { deployOf, startsOf } from '../process/apps/support.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { sandbox } from '../support/daemons.ts'
import { FULL } from '../support/full.ts'
import { BUILD_TIMEOUT_MS, buildRelease, type OldRelease, V0_1, V0_2, V0_3 } from './old-build.ts'

async function pageOf(release: OldRelease) {
  await buildRelease(release)
  const [box, browser] = await Promise.all([sandbox(), startBrowser()])
  onTestFinished(async () => void (await Promise.all([browser.close(), box.close()])))
  const host = await box.start({ name: 'old', group: 'web', init: true, program: release.fleetd })
  const opened = await openUi(browser, ['--api', `unix:${host.socket}`, '--key', box.operatorKey], { HOME: box.dir })
  onTestFinished(() => void opened.child.kill())
  return { box, host, ...opened }
}

describeInBrowser('fleetctl ui with an older daemon', () => {
  test.each(FULL ? [V0_2, V0_3] : [V0_3])(
    'shows and restarts an app of fleetd $version, and says what that is too old for',
    async release => {
      const { box, host, page, wrong } = await pageOf(release)
      expectExit(await host.ctl(...deployOf(box, 'shop', 'v1')), 0)
      await page.getByRole('link', { name: 'shop' }).click()
      await page.getByText('This daemon is too old to measure apps.').waitFor()
      for (const [name, outcome] of [
        ['Stop', /too old|upgrade/],
        ['Restart', 'The restart is done.'],
      ] as const) {
        await page.getByRole('button', { name }).click()
        await page.getByRole('dialog').getByRole('button', { name }).click()
        await page.locator('.action').getByText(outcome).waitFor()
      }
      expect(startsOf(host, 'shop')).toHaveLength(2)
      expect(wrong.filter(line => line.startsWith('error:'))).toEqual([])
    },
    BUILD_TIMEOUT_MS,
  )

  test.runIf(FULL)(
    'says that fleetd 0.1 has no apps, and shows its members',
    async () => {
      const { page } = await pageOf(V0_1)
      await page.getByText('the daemon is too old to list apps').waitFor()
      await page.getByRole('link', { name: 'Members', exact: true }).click()
      await expect.poll(() => page.getByRole('gridcell', { name: 'old' }).count()).toBe(1)
    },
    BUILD_TIMEOUT_MS,
  )
})
