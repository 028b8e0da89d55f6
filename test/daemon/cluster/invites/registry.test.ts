import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { createInviteRegistry } from '../../../../daemon/cluster/invites/index.ts'
import { type Digest, type InviteFact, LIMITS, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { at, HOUR, NOW } from '../../../protocol/fleet.ts'

const DAY = 24 * HOUR
const TEN_YEARS_DAYS = 3653
const idOf = (text: string) => createHash('sha256').update(text).digest('hex') as Digest

/** Builds an invite, use or revocation record. It is unsigned, because the registry does not verify signatures. */
function fact(kind: InviteFact['kind'], serial: number, expires: number, host = 0, once?: true): InviteFact {
  const invite = { id: idOf(`${serial}`), clock: NOW, body: { expires, once } }
  const statement = { id: idOf(`${kind} ${serial} ${host}`), clock: at(host), body: { node: `n${host}` } }
  return { kind, invite, statement: kind === 'invite' ? invite : statement } as unknown as InviteFact
}

test.each([
  ['a day', 1, 32],
  ['twenty years', 2 * TEN_YEARS_DAYS, TEN_YEARS_DAYS],
])("the registry's size stays bounded over ten years of daily invites, each valid for %s", (_, ttlDays, kept) => {
  const registry = createInviteRegistry()
  for (let day = 0; day < TEN_YEARS_DAYS; day++) {
    const [now, expires] = [at(day * DAY), at((day + ttlDays) * DAY)]
    expect(registry.add(fact('invite', day, expires), now)).toBe('added')
    for (let host = 0; host < 4; host++) registry.add(fact('use', day, expires, host), now)
    registry.add(fact('revocation', day, expires), now)
    expect(registry.status(idOf(`${day}`), 'other' as NodeId)).toBe('revoked')
    if (day % 7 === 0) registry.entries(now)
  }
  const entries = registry.entries(at((TEN_YEARS_DAYS - 1) * DAY))
  expect(entries).toHaveLength(kept)
  expect(entries.reduce((sum, { uses }) => sum + uses.size, 0)).toBe(Math.min(4 * kept, LIMITS.inviteUses))
})

test('rejects the revocation of a long-expired invite as stale', () => {
  expect(createInviteRegistry().add(fact('revocation', 0, NOW), at(31 * DAY))).toBe('stale')
})

test('a full registry refuses another invite, but still enforces revocations and one-use limits', () => {
  const registry = createInviteRegistry()
  for (let serial = 0; serial < LIMITS.invites; serial++)
    for (let host = 0; host < 3; host++) registry.add(fact('use', serial, NOW, host), NOW)
  expect(registry.add(fact('invite', -1, NOW), NOW)).toBe('full')
  registry.add(fact('revocation', -1, NOW), NOW)
  registry.add(fact('use', -2, NOW, 0, true), NOW)
  expect(['-1', '-2'].map(serial => registry.status(idOf(serial), 'other' as NodeId))).toEqual(['revoked', 'used'])
})

test('invite registries converge regardless of the order in which uses and revocations arrive', () => {
  const facts = Array.from({ length: 100 }, (_, host) => [fact('use', 0, NOW, host), fact('revocation', 0, NOW, host)])
  const [a, b] = [1, 2].map(seed => {
    const registry = createInviteRegistry()
    for (const each of seededRandom(seed).shuffle(facts.flat())) registry.add(each, NOW)
    return registry
  })
  expect(a!.differing(b!.summary(NOW), NOW)).toEqual([])
  expect(a!.differing([], NOW)).toHaveLength(LIMITS.usesPerInvite + 2)
})
