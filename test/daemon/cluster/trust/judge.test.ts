import { expect, test } from 'vitest'
import { createTrust } from '../../../../daemon/cluster/trust/index.ts'
import { formatToken, generateKeyPair, parseToken } from '../../../../protocol/index.ts'
import { at, fleet, HOUR, NOW, node } from '../../../protocol/fleet.ts'

// Tests peer admission after the invites of the original members have expired.

const home = fleet()
const old = node(home)
const LATER = at(48 * HOUR)
const LABELS = { class: 'cloud', group: 'web', zone: 'a', tags: {} } as const

/**
 * Adds a new host with a fresh invite two days after `old` joined. Returns the new host's decision on admitting `old`.
 */
async function joined(met: { known: boolean; alone: boolean }, dialled = true) {
  const { invite, inviteKey } = node(home, { expires: at(49 * HOUR) })
  const trust = createTrust({
    key: generateKeyPair(),
    store: { saveMembership: async () => undefined, saveRevocations: async () => undefined },
    membership: undefined,
    revocations: [],
    now: () => LATER,
    known: () => met.known,
    alone: () => met.alone,
    onChange: () => undefined,
  })
  const token = formatToken({ chain: [home.first.bytes], invite, key: inviteKey, bootstrap: [] })
  await trust.enter(parseToken(token, LATER), LABELS)
  return trust.judge(old.id, old.certificate, dialled)
}

test('a new host admits existing members whose invites have expired', async () => {
  expect(LATER).toBeGreaterThan(NOW + HOUR)
  expect(await joined({ known: false, alone: true })).toEqual({ admitted: true })
  expect(await joined({ known: true, alone: false })).toEqual({ admitted: true })
})

test('a new host rejects an unknown inbound peer whose invite has expired', async () => {
  expect(await joined({ known: false, alone: true }, false)).toMatchObject({ admitted: false })
  expect(await joined({ known: true, alone: false }, false)).toEqual({ admitted: true })
})

test('an established host rejects an unknown peer whose invite has expired', async () => {
  expect(await joined({ known: false, alone: false })).toMatchObject({ admitted: false })
})
