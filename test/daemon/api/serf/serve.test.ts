import { pino } from 'pino'
import { expect, onTestFinished, test, vi } from 'vitest'
import { serveSerf } from '../../../../daemon/api/serf/serve.ts'
import { memberView } from '../../../support/members.ts'
import { greeted } from './client.ts'

test("force-leave accepts a member's full name or id, but rejects a name prefix", async () => {
  const failed = memberView('web10', { status: 'failed' })
  const dismiss = vi.fn()
  const cluster = {
    trust: { demand: vi.fn() },
    audit: { note: vi.fn() },
    members: () => ({ members: () => [failed], dismiss }),
  }
  const node = { config: { serfRpc: '127.0.0.1:0' }, now: Date.now }
  const rpc = (await serveSerf({ node, cluster } as never, pino({ level: 'silent' })))!
  onTestFinished(() => rpc.close())
  const client = await greeted(rpc.address)
  onTestFinished(() => client.close())

  expect(await client.ask('force-leave', 1, { Node: 'web1' })).toMatchObject({
    Error: expect.stringContaining('no member "web1"'),
  })
  expect(dismiss).not.toHaveBeenCalled()
  await client.ask('force-leave', 2, { Node: 'web10' })
  await client.ask('force-leave', 3, { Node: failed.id })
  expect(dismiss).toHaveBeenCalledTimes(2)
})
