import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import {
  authorityFrom,
  createFleetGenesis,
  generateKeyPair,
  type KeyPair,
  type Millis,
  ORDER,
  type RolloutStatusView,
  sign,
  toDocument,
} from '../../../../protocol/index.ts'
import { describeInBrowser } from './in-browser.ts'
import { HOSTILE_LINE_SHOWN } from './simulated-apps.ts'
import { DESK, type Served, seriousIn, servePage, showFleet, startBrowser, watchFor } from './support.ts'

describeInBrowser('web UI in a browser', () => {
  let browser: Browser
  let page: Page
  let served: Served
  let wrong: string[]
  beforeAll(async () => {
    served = await servePage()
    showFleet(served, 150)
    browser = await startBrowser()
    page = await browser.newPage({ viewport: DESK })
    // The page polls every second. Tests advance its clock instead of waiting.
    await page.clock.install()
    wrong = watchFor(page, served.url)
  })
  afterAll(async () => {
    await browser?.close()
    await served?.close()
  })

  /** Opens the page at `hash`, runs the assertions in `look`, and fails if the page reported any error. */
  async function visit(hash: string, look: (page: Page) => Promise<void>): Promise<void> {
    await page.goto('about:blank')
    await page.goto(`${served.url}${hash}`)
    await page.locator('h1').waitFor()
    await look(page)
    expect(wrong.splice(0)).toEqual([])
  }

  test('the fleet view shows member counts, the zone map and problems', () =>
    visit('#/fleet', async page => {
      expect(await page.locator('h1').textContent()).toMatch(/150 members/)
      expect(await page.locator('.tally').textContent()).toMatch(/\d+ failed.*\d+ failing checks.*\d+ suspect/s)
      expect(await page.locator('.map tbody tr').count()).toBe(8)
      const cells = await page.locator('.map a.cell').evaluateAll(all => all.map(each => each.textContent!))
      const counted = cells.map(label => Number(/: (\d+) members/.exec(label)![1]))
      expect(counted.reduce((sum, count) => sum + count)).toBe(150)
      expect(await page.locator('.attention').textContent()).toContain('connection refused')
    }))

  test('suggests a fleetctl command when the viewer is not allowed to see logs or events', async () => {
    await page.route('**/access.json', route => route.fulfill({ json: { restriction: 'only root may' } }))
    onTestFinished(() => page.unrouteAll())
    for (const [hash, command] of [
      ['#/apps/web/app', 'sudo fleetctl logs app --group web'],
      ['#/events', 'sudo fleetctl events'],
    ] as const)
      await visit(hash, async page => {
        await page.getByText(command).waitFor()
        await page.getByText('Why, and how to see them').click()
        await page.getByText('only root may').waitFor()
      })
  })

  test('the member list supports keyboard navigation and search, and renders only visible rows', () =>
    visit('#/members', async page => {
      const list = page.getByRole('grid', { name: 'Members' })
      expect(await list.getAttribute('aria-rowcount')).toBe('151')
      expect(await list.getByRole('row').count()).toBeLessThan(80)
      const scrolled = await list.elementHandle()
      await list.focus()
      await page.keyboard.press('End')
      const last = await list.getAttribute('aria-activedescendant')
      await page.locator(`[id="${last}"]`).waitFor()
      const rows = served.fake.members.map(({ name }) => name)
      await page.keyboard.press('Home')
      await page.keyboard.press('ArrowDown')
      await page.keyboard.press('Enter')
      await page.getByRole('heading', { name: 'Layers' }).waitFor()
      // A scroll event fires one frame late, possibly after the list is unmounted. Check that this causes no error.
      await scrolled!.evaluate(gone => gone.dispatchEvent(new Event('scroll')))
      expect(rows).toContain((await page.locator('h1').textContent())!.trim())
      await page.goBack()
      await page.getByLabel('Find').fill('web-12')
      await page.getByText(/^\d+ of 150 members$/).waitFor()
      await page.getByRole('gridcell', { name: 'web-12', exact: true }).click()
      await page.getByRole('heading', { level: 1, name: 'web-12' }).waitFor()
      expect(await page.evaluate('document.activeElement.tagName')).toBe('MAIN')
    }))

  test("the member view shows the member's details and why its update is waiting", async () => {
    const waiting = served.fake.members.find(({ layers }) => layers.some(({ state }) => state === 'waiting'))!
    await visit(`#/members/${waiting.id}`, async page => {
      await page.getByText('waiting for the canary to be healthy').waitFor()
      expect(await page.locator('dl').textContent()).toMatch(/Zone.*Group.*192\.0\.2\.10:7946.*rack=r/s)
    })
  })

  test('the rollout view shows permits, failures, pause reasons and a rollback live', () =>
    visit('#/rollouts/web', async page => {
      const bar = page.getByRole('img', { name: /^Progress:/ })
      await page.getByText('rolling').waitFor()
      expect(await page.locator('table').first().textContent()).toMatch(/replace.*41/s)
      const { ok } = served.fake.status
      // Three of the successfully updated hosts have since become unhealthy.
      expect(await bar.getAttribute('aria-label')).toContain(`${ok - 3} on it, 3 unhealthy now`)
      await page.locator('.hosts li', { hasText: 'checking' }).waitFor()
      await page.locator('.hosts li', { hasText: 'waiting for a permit' }).first().waitFor()
      const push = async (change: Partial<RolloutStatusView>): Promise<void> => {
        served.fake.push(change)
        await page.clock.runFor(1_000)
      }
      await push({ ok: ok + 1, failed: 2, phase: 'paused', permits: [], reason: '2 of 2 failures that are allowed' })
      await page.getByText('2 of 2 failures that are allowed').waitFor()
      expect(await bar.getAttribute('aria-label')).toMatch(new RegExp(`${ok - 2} on it, 3 unhealthy now, 2 failed`))
      await page.getByText('No host holds a permit').waitFor()
      const failed = page.locator('.hosts li', { hasText: 'check http: 500 from /healthz' }).first()
      expect(await failed.locator('pre').textContent()).toBe(`connecting to db\n${HOSTILE_LINE_SHOWN}`)
      await push({ blocked: { hosts: [], message: 'the budget of 1 is used up: web-3 is down' } })
      await page.getByText('the budget of 1 is used up: web-3 is down').waitFor()
      await push({ blocked: undefined, phase: 'reversing', reason: 'undone: it failed on web-21' })
      await page.getByText('being undone').waitFor()
      await push({ phase: 'rolled-back' })
      await page.locator('.phase.rolled-back').waitFor()
      expect(await bar.locator('.ok').count()).toBe(0)
      await page.getByRole('heading', { name: 'Ledger' }).waitFor()
    }))

  test('the home view leads with what is wrong, keeps groups apart, and links only to web addresses', () =>
    visit('', async page => {
      const first = page.locator('.troubles li').first()
      expect(await first.textContent()).toMatch(/app in edge fails on 3 of \d+ hosts.*edge-22: .*connection refused/)
      await page.getByText('promise orders is broken on store-2').waitFor({ state: 'attached' })
      expect(await page.locator('h2').allTextContents()).toEqual(['Group edge', 'Group store', 'Group web'])
      const links = await page.locator('.apps td a').evaluateAll(all => all.map(each => each.getAttribute('href')))
      expect(links).toEqual(Array(3).fill('https://app.example.com'))
      expect(await page.getByText('javascript:alert(1)').count()).toBe(3)
    }))

  test("the daemon's own page has no buttons for an app", () =>
    visit('#/apps/web/app', async page => {
      await page.getByText('This page is read-only').waitFor()
      expect(await page.getByRole('button', { name: /Restart|Roll back|Scale|Stop/ }).count()).toBe(0)
    }))

  test("shows an app's logs as plain text, from all hosts or from one, and searches them", () =>
    visit('#/apps/web/app', async page => {
      const output = page.getByRole('region', { name: 'Output of app' })
      await output.getByText('web-21 did not answer').waitFor()
      expect(await output.textContent()).toContain(`web-0 ${HOSTILE_LINE_SHOWN}`)
      expect(await output.locator('img').count()).toBe(0)
      await page.getByRole('combobox', { name: 'Host' }).selectOption({ label: 'web-9' })
      await output.getByText('web-9 listening').waitFor()
      expect(await output.textContent()).not.toContain('web-0')
      await page.getByLabel('Find').fill('get /ORDERS')
      await page.getByText('Found in 1 of the newest 4 lines').waitFor()
      expect(await output.locator('div').allTextContents()).toEqual([expect.stringContaining('GET /orders 200')])
    }))

  test('the divergence view does not show a failing image as green', () =>
    visit('#/divergence', async page => {
      const members = served.fake.members
      served.fake.members = members.map(each => ({
        ...each,
        layers: each.layers.map(layer => (layer.version === 'shop:v2' ? { ...layer, health: 'failing' } : layer)),
      }))
      const bar = page.getByRole('img', { name: /^shop:v2:/ })
      await bar.waitFor()
      served.fake.push({})
      await page.getByRole('img', { name: /^shop:v2: \d\d+ failing/ }).waitFor()
      expect(await bar.locator('.ok').count()).toBe(0)
      served.fake.members = members
    }))

  test('updates the member list without a page reload', () =>
    visit('#/members', async page => {
      await page.getByLabel('Find').fill('store-14')
      const row = page.getByRole('row', { name: /store-14 / })
      await row.getByText('healthy').waitFor()
      served.fake.members = served.fake.members.map(each =>
        each.name === 'store-14' ? { ...each, status: 'failed' } : each,
      )
      served.fake.push({})
      await row.getByText('failed').waitFor()
      served.fake.members = served.fake.members.filter(({ name }) => name !== 'store-14')
      served.fake.push({})
      await row.waitFor({ state: 'detached' })
    }))

  test('the member view shows failing host checks, drift, taints and diagnostic evidence', async () => {
    const [, , other] = served.fake.members
    await visit(`#/members/${other!.id}`, async page => {
      await page.getByRole('row', { name: /^orders \S+ broken 71 % check http: .orders answered 503/ }).waitFor()
      await page.getByText(/differs from its image in 1 place/).waitFor()
      await page.getByText('lib/prices.js').waitFor()
      await page.getByText(/^Tainted \(hotfix\) .* ticket 812/).waitFor()
      await page.getByText(/^because generation 7 of group web.* by c0ffeec0ffee/).waitFor()
      await page.getByText('fleetctl evidence get abababab').waitFor()
    })
  })

  test('the divergence view shows how long a member has been on the wrong image, and why', () =>
    visit('#/divergence', async page => {
      await page.getByText('1 member runs an image other than the target.').waitFor()
      await page.getByRole('row', { name: /shop:v1 .* 1 d ago/ }).waitFor()
      await page.getByRole('row', { name: /web-\d+ shop:v0 1 d it is failed/ }).waitFor()
      await page.getByRole('row', { name: /alpha app ticket 812/ }).waitFor()
    }))

  test('the audit view filters entries and detects a tampered log', () =>
    visit('#/audit', async page => {
      await page.getByRole('row', { name: /permit-taken/ }).waitFor()
      await page.getByLabel('Find').fill('C0FFEE')
      await page.getByRole('row', { name: /permit-taken/ }).waitFor({ state: 'detached' })
      await page.getByRole('row', { name: /plan-accepted/ }).waitFor()
      const check = page.getByRole('button', { name: 'Verify the log' })
      await check.click()
      await page.getByText(/^6 entries, all as /).waitFor()
      served.fake.log = served.fake.log.with(2, served.fake.log[2]!.replace('permit 41', 'permit 42'))
      await page.reload()
      await check.click()
      await page.getByText(/^Entry 3: /).waitFor()
    }))

  test('previews and submits a signed document, and shows an error for an unauthorized signer', async () => {
    const operator = generateKeyPair()
    served.fake.authority = authorityFrom(createFleetGenesis(operator, served.fake.id, Date.now() as Millis).chain)
    const { generation } = served.fake.status
    const order = { group: 'web', generation, verb: 'pause', reason: 'too many errors' } as const
    const signedBy = (key: KeyPair) => ({
      name: 'pause.signed',
      mimeType: 'text/plain',
      buffer: Buffer.from(
        toDocument(sign(ORDER, served.fake.authority!.fleet, Date.now() as Millis, order, [key]).bytes),
      ),
    })
    await visit('#/rollouts', async page => {
      const file = page.getByLabel('Signed document')
      await file.setInputFiles({ name: 'x', mimeType: 'text/plain', buffer: Buffer.from('none') })
      await page.getByText('This file is not a plan, order or policy').waitFor()
      await file.setInputFiles(signedBy(operator))
      await page.getByText(`pause generation ${generation} of group web: too many errors`).waitFor()
      expect(served.fake.orders).toEqual([])
      await page.getByRole('button', { name: 'Submit' }).click()
      await page.getByText('The daemon accepted the document.').waitFor()
      expect(served.fake.orders).toEqual([order])
      await file.setInputFiles(signedBy(generateKeyPair()))
      await page.getByRole('button', { name: 'Submit' }).click()
      await page.locator('.problem', { hasText: 'operator' }).waitFor()
      expect(served.fake.orders).toEqual([order])
      // Expect one console error, because the browser logs the rejected request.
      expect(wrong.splice(0)).toEqual([expect.stringContaining('403')])
    })
  })

  test('shows user events and their payloads live', () =>
    visit('#/events', async page => {
      served.fake.deliver('deploy', Buffer.from('v2 <b>of the shop</b>'))
      await page.getByRole('cell', { name: 'v2 <b>of the shop</b>' }).waitFor()
      served.fake.deliver('blob', Uint8Array.of(0, 255, 7))
      await page.getByRole('cell', { name: '3 bytes' }).waitFor()
    }))

  test.each(['', '#/fleet', '#/apps/web/app', '#/members', '#/rollouts/web'])(
    'the view at "%s" has no serious axe violations and fits a phone screen',
    hash =>
      visit(hash, async page => {
        expect(await seriousIn(page)).toEqual([])
        await page.setViewportSize({ width: 390, height: 780 })
        expect(await page.evaluate('document.documentElement.scrollWidth')).toBeLessThanOrEqual(390)
        await page.setViewportSize(DESK)
      }),
  )

  test('a cross-origin page cannot read the API', async () => {
    const context = await browser.newContext()
    const page = await context.newPage()
    // A different port on the same host is a different origin.
    const other = await servePage()
    await page.route(other.url, route => route.fulfill({ contentType: 'text/html', body: 'no policy of its own' }))
    await page.goto(other.url)
    const got = (await page.evaluate(`(async () => {
      const url = ${JSON.stringify(served.url)}
      const tries = [fetch(url + 'v1/info'), fetch(url + 'v1/info', { mode: 'no-cors' })]
      const answers = await Promise.all(tries.map(each => each.then(response => response.text(), error => String(error))))
      const script = document.createElement('script')
      script.src = url + 'v1/members'
      const ran = new Promise(done => {
        script.onload = () => done('loaded')
        script.onerror = () => done('refused')
      })
      document.head.append(script)
      return [...answers, await ran]
    })()`)) as string[]
    expect(JSON.stringify(got)).not.toContain('alpha')
    expect(got.at(-1)).toBe('refused')
    await context.close()
    await other.close()
  })
})
