import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { createClient } from '../../../cli/connection/client.ts'
import { type Millis, ORDER, parseKeyFile, sign, toDocument } from '../../../protocol/index.ts'
import { type Sandbox, sandbox } from '../../support/daemons.ts'
import { expectExit } from '../deploy/fleet.ts'
import { type Group, startGroup } from './group.ts'

let box: Sandbox
let group: Group
beforeAll(async () => {
  box = await sandbox()
  group = await startGroup(box, 2)
})
afterAll(() => box.close())

test('rejects undo if every earlier rollout used the same image', async () => {
  await group.roll('v1')
  await group.roll('v1')
  const undo = await group.ctl('rollout', 'undo')
  expectExit(undo, 5)
  expect(undo.stderr).toContain('it redeployed the same image (shop:v1), and there is no previous image')
})

test('fleetctl rollout undo returns to v1 after two rollouts of v2', async () => {
  await group.roll('v2')
  await group.roll('v2')
  await expect(sendUndoOrder(4)).rejects.toThrow(
    'to go back to shop:v1, run "fleetctl rollout undo --group web --to 2"',
  )

  const undo = await group.ctl('--format', 'json', 'rollout', 'undo')
  expectExit(undo, 0)
  expect(JSON.parse(undo.stdout)).toMatchObject({ generation: 5, image: { version: 'shop:v1' } })
  await group.untilPhase('done')
  await group.untilRunning('v1', 'v1')
})

/** Sends an undo order directly to the API, as the web UI and older versions of fleetctl do. */
async function sendUndoOrder(generation: number): Promise<unknown> {
  const client = createClient({
    endpoint: { address: `unix:${group.hosts[0]!.socket}` },
    timeout: 30_000,
    signal: AbortSignal.timeout(30_000),
  })
  const { fleet } = await client.call('GET /v1/policy')
  const key = parseKeyFile(readFileSync(box.operatorKey, 'utf8'))
  const order = sign(ORDER, fleet, Date.now() as Millis, { group: 'web', generation, verb: 'undo', reason: '' }, [key])
  return client.call('POST /v1/orders', { body: { statement: toDocument(order.bytes) } })
}
