import { expect, test } from 'vitest'
import { createTrust, type StoredMembership } from '../../../../daemon/cluster/trust/index.ts'
import { formatToken, generateKeyPair, parseToken } from '../../../../protocol/index.ts'
import { at, fleet, HOUR, node } from '../../../protocol/fleet.ts'

// Tests that a new invite readmits a host when its original invite has expired and no member remembers the host.

const home = fleet()
const LABELS = { class: 'cloud', group: 'web', zone: 'a', tags: {} } as const
const tokenUntil = (hours: number): string => {
  const { invite, inviteKey } = node(home, { expires: at(hours * HOUR) })
  return formatToken({ chain: [home.first.bytes], invite, key: inviteKey, bootstrap: [] })
}

test('does not use a new invite to renew the certificate until the current invite has expired', async () => {
  let now = at(0)
  const saved: StoredMembership[] = []
  const trust = createTrust({
    key: generateKeyPair(),
    store: { saveMembership: async membership => void saved.push(membership), saveRevocations: async () => undefined },
    membership: undefined,
    revocations: [],
    now: () => now,
    known: () => false,
    alone: () => false,
    onChange: () => undefined,
  })
  const first = tokenUntil(1)
  const later = tokenUntil(49)
  expect(await trust.enter(parseToken(first, now), LABELS)).toBe(true)
  expect(await trust.enter(parseToken(later, now), LABELS)).toBe(false)
  now = at(48 * HOUR)
  expect(await trust.enter(parseToken(first, at(0)), LABELS)).toBe(false)
  expect(saved).toHaveLength(1)
  expect(await trust.enter(parseToken(later, now), LABELS)).toBe(true)
  expect(saved.at(-1)!.certificate).toBe(trust.credentials()!.certificate)
  const other = createTrust({
    key: generateKeyPair(),
    store: { saveMembership: async () => undefined, saveRevocations: async () => undefined },
    membership: saved.at(-1)!,
    revocations: [],
    now: () => now,
    known: () => false,
    alone: () => false,
    onChange: () => undefined,
  })
  expect(other.judge(trust.self, trust.credentials()!.certificate, false)).toEqual({ admitted: true })
})
