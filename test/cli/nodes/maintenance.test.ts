import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { FleetError, generateKeyPair, nodeIdOf } from '../../../protocol/index.ts'
import type { Fake } from '../../daemon/api/http/fake/index.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
})
afterAll(() => ctl.close())

test('node drain takes a node out of service, and node undrain puts it back', async () => {
  expect(await ctl.run(['node', 'drain', 'beta', '--reason', 'new disk'])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/beta is drained; put it back into service with: fleetctl node undrain beta/),
  })
  const node = fake.members[1]!.id
  expect(fake.nodeOrders).toMatchObject([{ act: 'drain', node, layer: null, reason: 'new disk' }])
  fake.members = fake.members.map(member => (member.id === node ? { ...member, drained: 'new disk' } : member))
  expect((await ctl.run(['members'])).stdout).toMatch(/beta +alive, drained /)
  expect((await ctl.run(['node', 'undrain', 'beta'])).stdout).toMatch(/beta is in service again/)
  expect(fake.nodeOrders.at(-1)).toMatchObject({ act: 'undrain', node })
  expect((await ctl.run(['node', 'drain', 'beta'])).code).toBe(2)
})

test.each([
  ['refused', 5, 'the budget is 1'],
  ['conflict', 6, 'layer app of this host is being replaced'],
  ['no-quorum', 7, 'too few voters answer'],
] as const)('node drain prints the reason for a %s error and exits with %i', async (code, exit, why) => {
  fake.refuseOrder = new FleetError(code, why)
  expect(await ctl.run(['node', 'drain', 'beta', '--reason', 'new disk'])).toMatchObject({
    code: exit,
    stderr: expect.stringContaining(why),
  })
})

test('node replace submits the same signed request as fleetctl taint', async () => {
  expect((await ctl.run(['node', 'replace', 'beta', '--reason', 'late', '--detach'])).code).toBe(0)
  expect((await ctl.run(['taint', 'beta', '--reason', 'late'])).code).toBe(0)
  expect(fake.nodeOrders[0]).toEqual(fake.nodeOrders[1])
})

test('node consent submits a signed order that allows one host to be updated until --ttl expires', async () => {
  expect((await ctl.run(['node', 'consent', 'beta', '--ttl', '2h', '--reason', 'asked the ward'])).code).toBe(0)
  const [order] = fake.nodeOrders
  expect(order).toMatchObject({ act: 'consent', node: fake.members[1]!.id, reason: 'asked the ward' })
  expect(order!.until - Date.now()).toBeGreaterThan(3_600_000)
})

describe.each(['write-off', 'readmit'])('node %s', verb => {
  const unlisted = nodeIdOf(generateKeyPair().publicKey)
  const run = (...args: string[]) => ctl.run(['node', verb, ...args, '--reason', 'disk died'])

  test('takes the group of an unlisted node from --group', async () => {
    expect(await run(unlisted, '--group', 'db')).toMatchObject({ code: 0, stderr: '' })
    expect(fake.orders).toMatchObject([{ verb, node: unlisted, group: 'db' }])
  })

  test("warns when it assumes the daemon's group", async () => {
    expect(await run(unlisted)).toMatchObject({ code: 0, stderr: expect.stringMatching(/assuming group web.*--group/) })
    expect(fake.orders).toMatchObject([{ verb, node: unlisted, group: 'web' }])
  })

  test("rejects a --group that is not the node's", async () => {
    expect(await run('beta', '--group', 'db')).toMatchObject({ code: 6, stderr: expect.stringMatching(/in group web/) })
    expect(fake.orders).toEqual([])
  })
})
