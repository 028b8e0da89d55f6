import { expect, test } from 'vitest'
import { describeRejection, generateKeyPair, type NodeId } from '../../../../protocol/index.ts'
import { at, HOUR, NOW, nextPolicy, refusal } from '../../../protocol/fleet.ts'
import { type Host, home, host, LABELS, newcomer, revocationOf, token } from './support.ts'

const credentialsOf = ({ trust }: Host): [NodeId, Uint8Array] => [trust.self, trust.credentials()!.certificate]

test('a one-use invite readmits its first host and rejects other hosts', async () => {
  const [member, once] = [await host(), token({ once: true })]
  const [first, second] = [newcomer(once), newcomer(once)]
  expect([first, second, first].map(node => member.answer(node))).toEqual(['admitted', 'invite-used', 'admitted'])
  expect(await member.entry(once)).toMatchObject({ state: 'used', hosts: [{ id: first[0], name: null }] })
})

test('a revoked invite rejects new hosts but still admits hosts that already joined', async () => {
  const [member, leaked] = [await host(), token()]
  const [direct, throughOthers] = [newcomer(leaked), newcomer(leaked)]
  expect(member.answer(direct)).toBe('admitted')
  member.state.known.add(throughOthers[0])
  await member.invites.submit('revocation', revocationOf(leaked).bytes)
  expect([direct, throughOthers].map(node => member.answer(node))).toEqual(['admitted', 'admitted'])
  expect(member.answer(newcomer(leaked))).toBe('invite-revoked')
  expect(member.answer(newcomer(token()))).toBe('admitted')
  member.state.isAlone = true
  expect(member.answer(newcomer(leaked), true)).toBe('invite-revoked')
})

test('two new hosts with the same one-use token do not admit each other', async () => {
  const once = token({ once: true })
  const [a, b] = [await host(once), await host(once)]
  a.state.isAlone = true
  expect(a.answer(credentialsOf(b), true)).toBe('invite-used')
})

test('rejects invite revocations from unauthorized signers', async () => {
  const [member, successor, before] = [await host(), generateKeyPair(), token()]
  const submit = (bytes: Uint8Array) => member.invites.submit('revocation', bytes)
  await expect(submit(revocationOf(before, successor).bytes)).rejects.toEqual(refusal('unauthorized'))
  await member.trust.acceptPolicy(nextPolicy(home, home.first, [successor], [home.operator, successor]).bytes)
  await expect(submit(revocationOf(token({}, at(1), successor)).bytes)).rejects.toEqual(refusal('unauthorized'))
  await submit(revocationOf(token({}, at(-1), successor)).bytes)
  await expect(member.invites.submit('invite', before.invite.bytes)).rejects.toEqual(refusal('refused', /removed/))
})

test.each(['refused', 'new'])(
  'a %s host can switch to another invite even though its current invite has not expired',
  async which => {
    const joiner = await host()
    expect(await joiner.trust.enter(token(), LABELS)).toBe(false)
    if (which === 'new') joiner.state.isNewcomer = true
    else joiner.trust.refusedBy!(joiner.trust.self, 'invite-revoked')
    const next = token()
    expect([await joiner.trust.enter(next, LABELS), await joiner.trust.enter(next, LABELS)]).toEqual([true, false])
  },
)

test('renewing a host certificate with a one-use invite uses the invite up, and a revoked invite is rejected', async () => {
  const member = await host()
  const [leaked, once] = [token({ expires: at(9 * HOUR) }), token({ expires: at(9 * HOUR), once: true })]
  await member.invites.submit('revocation', revocationOf(leaked).bytes)
  member.state.now = at(2 * HOUR)
  await expect(member.trust.enter(leaked, LABELS)).rejects.toEqual(refusal('unauthorized', /was revoked/))
  await member.trust.enter(once, LABELS)
  expect(await member.entry(once)).toMatchObject({ state: 'used' })
})

test.each([
  ['both clocks are right', 2 * HOUR, 2 * HOUR, /^this node's invite has expired/],
  ['the clocks differ by network delay', HOUR - 100, HOUR + 100, /^this node's invite has expired/],
  ["the member's clock is ahead", 0, 3 * HOUR, /one of the two clocks is wrong \(the member's is 3 hours ahead\)/],
  ['its own clock is behind', -72 * HOUR, 2 * HOUR, /this host's clock is wrong.*3 days/],
])('tells a joining host why its invite was rejected as expired when %s', async (_, own, members, cause) => {
  const [member, joiner] = [await host(), await host()]
  member.state.now = at(members)
  joiner.state.now = at(own)
  const verdict = member.trust.judge(...credentialsOf(joiner), false)
  if (verdict.admitted) throw new Error('expected a refusal')
  const told = joiner.trust.refusedBy!(member.trust.self, verdict.refusal!, verdict.clock)
  expect(describeRejection(told).cause).toMatch(cause)
  expect(joiner.state.rejections).toEqual([told])
})

test('lists an invite with no stored record by reading the certificates of members that joined with it', async () => {
  const [member, old] = [await host(), token({ group: 'web' })]
  member.state.now = at(24 * 365 * HOUR)
  member.state.members = new Map([newcomer(old), newcomer(old)])
  const hosts = [{ name: 'listed' }, { name: 'listed' }]
  expect(await member.invites.list()).toMatchObject([{ state: 'expired', group: 'web', createdAt: NOW, hosts }])
})
