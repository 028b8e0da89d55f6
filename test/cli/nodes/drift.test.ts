import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { type AuditList, auditGenesis, type Millis, nextEntry } from '../../../protocol/index.ts'
import type { Fake } from '../../daemon/api/http/fake/index.ts'
import { divergenceFrom } from '../../daemon/api/http/fake/samples.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
  let tail = { seq: 0, hash: auditGenesis(fake.id) }
  for (const [kind, text] of [
    ['plan-accepted', 'plan 1'],
    ['permit-taken', 'permit 4'],
    ['activated', 'shop:v2 runs'],
  ] as const) {
    const next = nextEntry(tail, 1_700_000_000_000 as Millis, {
      kind,
      text,
      subject: 'web',
      by: kind === 'plan-accepted' ? 'ab'.repeat(32) : '',
      detail: {},
    })
    fake.log.push(next.line)
    tail = next.tail
  }
})
afterAll(() => ctl.close())

test('audit list prints a table or JSON and filters by --kind and --since', async () => {
  const { stdout } = await ctl.run(['audit', 'list'])
  expect(stdout).toMatch(
    /ENTRY +TIME +KIND +ABOUT +BY +WHAT\n +1 +2023-11-14T22:13:20Z +plan-accepted +web +abababababab +plan 1/,
  )
  const list = await ctl.json<AuditList>('audit', 'list', '--since', '1', '--kind', 'activated')
  expect(list.entries).toMatchObject([{ seq: 3, hash: expect.stringMatching(/^[0-9a-f]{64}$/) }])
})

test('audit verify reports a modified entry and exits with 1, online or from an exported file', async () => {
  expect(await ctl.run(['audit', 'verify'])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^alpha: good: 3 entries/),
  })
  const file = join(ctl.dir, 'alpha.audit')
  writeFileSync(file, (await ctl.run(['audit', 'export'])).stdout)
  const away = ['--api', 'unix:/nowhere', 'audit', 'verify', '--file', file]
  expect((await ctl.run(away)).code).toBe(0)
  fake.log[1] = fake.log[1]!.replace('permit 4', 'permit 5')
  writeFileSync(file, (await ctl.run(['audit', 'export'])).stdout)
  for (const args of [['audit', 'verify'], away])
    expect(await ctl.run(args)).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/^alpha: entry 2: the entry was modified/),
    })
  writeFileSync(file, 'something else')
  expect(await ctl.run(away)).toMatchObject({ code: 2, stderr: expect.stringContaining('not an exported audit log') })
})

test('"fleetctl why" shows the permit and the plan that led a host to run its current image', async () => {
  const { stdout } = await ctl.run(['why', 'alpha'])
  expect(stdout).toMatch(
    /^alpha, layer app\n {2}shop:v2 runs .*entry 3.*\n {2}because permit 4.*\n {2}because plan 1 \(by abababababab\)/,
  )
})

test('the taint and hotfix commands submit signed requests, and hotfix start requires --ttl', async () => {
  const began = Date.now()
  await ctl.json('taint', 'beta', '--reason', 'incident')
  await ctl.json('hotfix', 'start', 'beta', '--layer', 'app', '--ttl', '4h', '--reason', 'ticket 812')
  await ctl.json('hotfix', 'clear', 'beta', '--layer', 'app')
  const beta = fake.members.find(({ name }) => name === 'beta')!.id
  expect(fake.nodeOrders).toMatchObject([
    { node: beta, layer: null, act: 'taint', until: 0, reason: 'incident' },
    { node: beta, layer: 'app', act: 'hotfix', reason: 'ticket 812' },
    { node: beta, layer: 'app', act: 'clear', reason: '' },
  ])
  expect(fake.nodeOrders[1]!.until - began).toBeGreaterThanOrEqual(4 * 3_600_000)
  expect(await ctl.run(['hotfix', 'start', 'beta', '--layer', 'app', '--reason', 'x'])).toMatchObject({ code: 2 })
})

test('drift lists changed files and exits with 1, or with 0 when there is no drift', async () => {
  const { code, stdout } = await ctl.run(['drift'])
  expect(code).toBe(1)
  expect(stdout).toMatch(
    /alpha, layer app: shop:v1.*\n {2}differs in 1 place: 3 files, 2.0 KiB.*\n {4}content +lib\/prices.js\n.*ticket 812/,
  )
  expect((await ctl.run(['drift', '--scan'])).code).toBe(0)
})

test('hotfix list prints a table and reports hotfixes on unreachable nodes', async () => {
  const { stdout } = await ctl.run(['hotfix', 'list'])
  expect(stdout).toMatch(
    /NODE +LAYER +SINCE +UNTIL +BY +REASON\nalpha +app .*cdcdcdcdcdcd +ticket 812\nbeta has a hotfix but is unreachable/,
  )
})

test('evidence list and evidence get show the saved evidence', async () => {
  expect((await ctl.run(['evidence', 'list'])).stdout).toMatch(
    /abababababab +alpha +app +shop:v1 .* failed +alpha beta gamma +http 500/,
  )
  const { stdout } = await ctl.run(['evidence', 'get', 'abab'])
  expect(stdout).toMatch(
    /program +backoff: exit code 3\n(.*\n)+ {2}content +lib\/prices.js.*\nlast output\nlistening\ncannot read prices/,
  )
  expect(await ctl.run(['evidence', 'get', 'ffff'])).toMatchObject({ code: 1 })
})

test('the divergence command lists out-of-date hosts and exits with 1', async () => {
  fake.divergence = divergenceFrom(fake.id, (Date.now() - 51 * 3_600_000) as Millis)
  const { code, stdout } = await ctl.run(['divergence'])
  expect(code).toBe(1)
  expect(stdout).toMatch(
    /^group web, layer app: wanted shop:v1; running: 2 nodes shop:v1, 1 node shop:v0\n {2}alpha runs shop:v0, out of date for 2d 3h: it is failed\ngroup db: its ledger could not be read/,
  )
})
