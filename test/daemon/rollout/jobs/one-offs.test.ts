import { PassThrough } from 'node:stream'
import { expect, test, vi } from 'vitest'
import { createOneOffs } from '../../../../daemon/rollout/jobs/one-offs.ts'
import * as session from '../../../../daemon/rollout/jobs/session.ts'
import { type Deployer, generateKeyPair, millis, RUN_ORDER, sha256, sign } from '../../../../protocol/index.ts'
import { at, fleet, HOUR, NOW, node } from '../../../protocol/fleet.ts'

const serveSession = vi.spyOn(session, 'serveSession').mockResolvedValue(undefined)

const home = fleet()
const self = node(home).id
const image = sha256(Buffer.from('shop'))
const deployer = generateKeyPair()
const grant: Deployer = { key: deployer.publicKey, apps: ['shop'], groups: ['web'], secrets: [] }

async function host() {
  let deployers = [grant]
  const onPolicyChange = vi.fn()
  const task = { stop: vi.fn(), result: new Promise(() => undefined) }
  const driver = { current: () => ({ digest: image }), tasks: { settingsOf: () => ({}), attach: async () => task } }
  const oneOffs = await createOneOffs(
    {
      dataDir: { readFile: vi.fn(), writeDurably: vi.fn() },
      trust: { demand: () => ({ fleet: home.id, policy: { ...home.authority.policy, deployers } }) },
      documents: { onPolicyChange },
      audit: { note: vi.fn() },
      network: { self },
      labels: () => ({ group: 'web' }),
      latest: () => NOW,
    } as never,
    {
      network: { self, acceptChannels: vi.fn() },
      layers: { drivers: new Map([['shop', driver]]) },
      consents: { demand: () => undefined },
      manifestOf: () => ({ name: 'shop', release: { layer: 'shop', run: {}, secrets: {} } }),
      isolation: { assertMayEnter: vi.fn() },
      redact: String,
    } as never,
  )
  const serve = await oneOffs.connect(self)
  serve(new PassThrough())
  const [, , start] = serveSession.mock.lastCall!
  const body = { group: 'web', app: 'shop', node: self, image, command: ['sh'], nonce: '', notAfter: at(HOUR) }
  const order = sign(RUN_ORDER, home.id, millis(Date.now()), body, [deployer])
  return {
    task,
    run: () => start(order.bytes, deployer.publicKey, undefined, 'start'),
    setDeployers(next: Deployer[]) {
      deployers = next
      for (const [listener] of onPolicyChange.mock.calls) listener()
    },
  }
}

test("a policy change stops a running command only if it removes the caller's key", async () => {
  const { task, run, setDeployers } = await host()
  await run()
  setDeployers([{ ...grant, apps: ['shop', 'blog'] }])
  expect(task.stop).not.toHaveBeenCalled()
  setDeployers([])
  expect(task.stop).toHaveBeenCalledOnce()
})

test("stops a command if the caller's key was removed while it was starting", async () => {
  const { task, run, setDeployers } = await host()
  const started = run()
  setDeployers([])
  await started
  expect(task.stop).toHaveBeenCalledOnce()
})
