import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Browser } from 'playwright-core'
import { DESK, watchFor } from '../../daemon/api/web/support.ts'
import { FLEETCTL } from '../../support/daemons.ts'

/** Starts `ui` of the built fleetctl, which has the page beside it, and opens its link. The caller kills `child`. */
export async function openUi(browser: Browser, args: readonly string[], env: NodeJS.ProcessEnv) {
  const child = spawn(process.execPath, [FLEETCTL, ...args, 'ui'], { env })
  const [link] = await once(createInterface(child.stdout), 'line')
  const page = await browser.newPage({ viewport: DESK })
  page.setDefaultTimeout(60_000)
  const { origin } = new URL(link)
  const wrong = watchFor(page, origin)
  await page.goto(link)
  return { child, page, origin, wrong }
}
