import { expect, test } from 'vitest'
import { INVITES } from '../../../cli/doctor/invites.ts'
import type { Facts } from '../../../cli/doctor/types.ts'
import { LIMITS } from '../../../protocol/index.ts'

const host = (name: string, joinedAt = 0, revoked = false) => ({ id: `id-${name}`, name, joinedAt, revoked })

function findings(invite: object, features = ['invites'], at = 0): string {
  const facts = {
    info: { name: 'a' },
    checkup: { at },
    members: [{ name: 'm', status: 'alive', features }],
    invites: [{ id: 'abcd', once: false, expires: 100, revocation: null, hosts: [], ...invite }],
  } as unknown as Facts
  return INVITES.inspect(facts)
    .map(({ severity, what, run }) => `${severity}: ${what}; ${run}`)
    .join('\n')
}

test('reports a one-time invite used by two hosts', () => {
  const hosts = [host('x'), host('y')]
  expect(findings({ once: true, hosts })).toMatch(/^problem: .* 2 hosts used it: x, y; /)
  expect(findings({ hosts })).toBe('')
  expect(findings({ once: true, hosts: [host('x'), host('y', 0, true)] })).toBe('')
  expect(findings({ once: true, hosts }, ['invites'], LIMITS.inviteHistory + 101)).toBe('')
})

test('warns about a host that joined after its invite was revoked, but not one that joined before', () => {
  expect(findings({ revocation: { at: 5 }, hosts: [host('x', 4), host('y', 6)] })).toMatch(/^warning: y joined with/)
})

test('leaves the choice of a host to revoke to the operator', () => {
  const hosts = [host('x', 4), host('y', 6)]
  for (const invite of [{ once: true }, { revocation: { at: 5 } }])
    expect(findings({ ...invite, hosts })).toMatch(/; fleetctl members --wide$/)
})

test('warns about fleetd 0.1 members when one-time or revoked invites exist', () => {
  for (const limit of [{ once: true }, { revocation: { at: 0 } }]) {
    expect(findings(limit, [])).toMatch(
      /^warning: fleetd 0.1 on m does not enforce invite revocation or one-use limits/,
    )
    expect(findings(limit, [], 101)).toBe('')
  }
  expect(findings({}, [])).toBe('')
})
