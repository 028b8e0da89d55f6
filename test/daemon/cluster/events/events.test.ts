import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { createEvents } from '../../../../daemon/cluster/events/events.ts'
import { generateKeyPair, millis, nodeIdOf, seededRandom, sign } from '../../../../protocol/index.ts'
import { fleet } from '../../../protocol/fleet.ts'
import { bytes, quiet, soon } from '../../network/support.ts'

test('decodes an event once for all waiting subscribers', async () => {
  const [key, { id, authority }] = [generateKeyPair(), fleet()]
  const now = () => millis(Date.now())
  const directory = await mkdtemp(join(tmpdir(), 'fleetd-events-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const events = await createEvents({
    network: { self: nodeIdOf(key.publicKey), publish() {} },
    trust: { demand: () => authority, sign: (kind, body) => sign(kind, id, now(), body, [key]) },
    bus: { publish() {} },
    knows: () => true,
    isFounder: true,
    directory,
    now,
    random: seededRandom(1),
    log: quiet,
  })
  onTestFinished(() => events.close())
  const readFirst = async () => (await events.since(0, { follow: true }, soon()).next()).value

  const waiting = [readFirst(), readFirst()]
  const fired = await events.fire({ name: 'deploy', payload: bytes('v2'), coalesce: false })
  for (const event of await Promise.all(waiting)) expect(event).toBe(fired)

  await setImmediate()
  const later = await readFirst()
  expect(later).not.toBe(fired)
  expect(later).toEqual(fired)
})
