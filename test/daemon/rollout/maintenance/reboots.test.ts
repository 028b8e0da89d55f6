import { expect, test } from 'vitest'
import { createHostLock } from '../../../../daemon/rollout/host-lock.ts'
import { createReboots } from '../../../../daemon/rollout/maintenance/reboots.ts'
import type { Health, Millis, NodeId } from '../../../../protocol/index.ts'
import { genesis, type LedgerValue, type Permit } from '../../../../rollout/index.ts'

const node = '12D3KooWhost' as NodeId
const signal = new AbortController().signal

/** Fakes a one-layer host and the ledger of the host's group. The host's files survive daemon restarts. */
function world() {
  const files = new Map<string, Uint8Array>()
  let permits: Permit[] = []
  let health: Health = 'passing'
  let now = 0
  const value = (): LedgerValue => ({ ...genesis('web', [node]), permits })
  const permit = (kind: Permit['kind'], holder?: string): Permit => ({
    token: 7,
    node,
    zone: 'a',
    generation: 1,
    since: 0 as Millis,
    kind,
    ...(holder === undefined ? {} : { holder }),
  })
  return {
    holds: () => permits.map(({ kind }) => kind),
    lose: () => {
      permits = [permit('recover')]
    },
    ail: (next: Health) => {
      health = next
    },
    later(milliseconds: number) {
      now += milliseconds
    },
    async start() {
      const turns = createHostLock()
      const dataDir = {
        readFile: async (name: string) => files.get(name),
        writeDurably: async (name: string, bytes: Uint8Array) => void files.set(name, bytes),
      }
      const context = { dataDir, network: { self: node }, labels: () => ({ group: 'web' }), now: () => now }
      const reboots = await createReboots(context as never, {
        groups: { read: async () => value() },
        permits: {
          async take(purpose) {
            if (permits.length === 0 && 'reboot' in purpose) permits = [permit('reboot', purpose.reboot)]
            const held = permits.find(({ holder }) => 'reboot' in purpose && holder === purpose.reboot)
            return { permit: held, answer: { type: 'committed', value: value() } }
          },
          covers: () => true,
          async release() {
            permits = []
            return { gone: true, answer: { type: 'committed', value: value() } }
          },
        },
        hostLock: turns,
        downtime: { drain: async () => [], resume: async () => undefined, isQuiet: () => false, waitingFor: () => '' },
        layers: [
          {
            name: 'app',
            health: () => ({ health, reason: 'check http: refused' }),
            status: () => ({ layer: 'app', digest: 'x' as never, version: null, state: 'running', progress: 1 }),
          },
        ],
      })
      return { turns, reboots }
    },
  }
}

test('blocks layer updates until a rebooted host is healthy, even after ledger recovery', async () => {
  const host = world()
  const before = await host.start()
  await before.reboots.lock('zincati', signal)
  expect(host.holds()).toEqual(['reboot'])
  host.lose()
  expect(before.turns.take('app')).toBe('the host is rebooting')

  const after = await host.start()
  expect(after.turns.take('app')).toBe('the host is rebooting')
  await after.reboots.unlock('another', signal)
  expect(after.turns.take('app')).toBe('the host is rebooting')
  // The same client may lock again, because the reboot that it was granted before the recovery is still pending.
  await after.reboots.lock('zincati', signal)
  await expect(after.reboots.lock('another', signal)).rejects.toThrow(/try again/)
  for (const health of ['unknown', 'failing'] as const) {
    host.ail(health)
    await expect(after.reboots.unlock('zincati', signal)).rejects.toThrow(/layer app of this host is not healthy yet/)
  }
  host.ail('passing')
  await after.reboots.unlock('zincati', signal)
  // Unlocking keeps the permit that the ledger recovery issued. The layer releases that permit, as it does on any host
  // that is in service.
  expect(host.holds()).toEqual(['recover'])
  expect(after.turns.take('app')).toBeUndefined()
})

test('releasing the reboot lock allows updates again, even after a daemon restart', async () => {
  const host = world()
  const { reboots, turns } = await host.start()
  await reboots.lock('zincati', signal)
  await reboots.unlock('zincati', signal)
  expect(host.holds()).toEqual([])
  expect(turns.take('app')).toBeUndefined()
  expect((await host.start()).turns.take('app')).toBeUndefined()
})

test('a host that stays unhealthy releases its reboot permit after two minutes', async () => {
  const host = world()
  const { reboots, turns } = await host.start()
  await reboots.lock('zincati', signal)
  host.ail('failing')
  await expect(reboots.unlock('zincati', signal)).rejects.toThrow(/not healthy yet/)
  host.later(119_999)
  await expect(reboots.unlock('zincati', signal)).rejects.toThrow(/not healthy yet/)
  host.later(1)
  await reboots.unlock('zincati', signal)
  expect(host.holds()).toEqual([])
  expect(turns.take('app')).toBeUndefined()
})
