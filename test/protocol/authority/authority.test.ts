import { describe, expect, it } from 'vitest'
import {
  type Authority,
  authorityFrom,
  CERTIFICATE,
  checkCertificate,
  cosign,
  type Digest,
  ENDORSEMENT,
  generateKeyPair,
  HEALTH_REPORT,
  INVITE,
  isPublisher,
  type KeyPair,
  type NodeId,
  nodeIdOf,
  openHealthReport,
  openRecord,
  openSuspicion,
  POLICY,
  REVOCATION,
  SUSPICION,
  sign,
  withPolicy,
  withRevocation,
  withStoredRevocation,
} from '../../../protocol/index.ts'
import { at, fleet, HOUR, keys, NOW, nextPolicy, node, policy, refusal, signedRecord, thrown } from '../fleet.ts'

const unauthorized = (message?: RegExp): object => refusal('unauthorized', message)

describe('a policy chain', () => {
  it('uses the digest of the first policy as the fleet ID', () => {
    const home = fleet()
    expect(home.authority.fleet).toBe(home.first.id)
    expect(home.authority.policy.version).toBe(1)
    expect(authorityFrom([home.first.bytes], home.id).fleet).toBe(home.id)
  })

  it('rejects a policy chain that belongs to another fleet', () => {
    expect(thrown(() => authorityFrom([fleet().first.bytes], fleet().id))).toEqual(unauthorized(/belongs to fleet/))
  })

  it('rejects a chain that is empty or does not start with a valid first policy', () => {
    const operator = generateKeyPair()
    const home = fleet(operator)
    expect(thrown(() => authorityFrom([]))).toEqual(refusal('bad-input'))
    const second = nextPolicy(home, home.first, [operator], [operator])
    expect(thrown(() => authorityFrom([second.bytes]))).toEqual(unauthorized(/another fleet/))
    const late = sign(POLICY, '', NOW, policy([operator], { version: 2 }), [operator])
    expect(thrown(() => authorityFrom([late.bytes]))).toEqual(unauthorized(/first policy must be version 1/))
    const orphan = sign(POLICY, '', NOW, policy([operator], { previous: 'a'.repeat(64) as Digest }), [operator])
    expect(thrown(() => authorityFrom([orphan.bytes]))).toEqual(unauthorized(/first policy must be version 1/))
  })

  it('rejects a first policy that already carries a fleet ID', () => {
    const { id, operator } = fleet()
    const named = sign(POLICY, id, NOW, policy([operator]), [operator])
    expect(thrown(() => authorityFrom([named.bytes]))).toEqual(unauthorized(/another fleet/))
  })

  it('requires the first policy to meet its own signature threshold', () => {
    const [a, b, c, stranger] = keys(4) as [KeyPair, KeyPair, KeyPair, KeyPair]
    const first = (signers: KeyPair[]): Uint8Array =>
      sign(POLICY, '', NOW, policy([a, b, c], { threshold: 2 }), signers).bytes
    expect(authorityFrom([first([a, c])]).policy.threshold).toBe(2)
    expect(thrown(() => authorityFrom([first([a])]))).toEqual(unauthorized(/1 of the 2 signatures/))
    expect(thrown(() => authorityFrom([first([a, stranger])]))).toEqual(unauthorized(/1 of the 2 signatures/))
    const never = sign(POLICY, '', NOW, policy([a], { threshold: 2 }), [a])
    expect(thrown(() => authorityFrom([never.bytes]))).toEqual(
      unauthorized(/threshold 2 is more than the number of operators \(1\)/),
    )
  })

  it('requires a new policy to meet its own signature threshold and that of the previous policy', () => {
    const [a, b, c, d] = keys(4) as [KeyPair, KeyPair, KeyPair, KeyPair]
    const first = sign(POLICY, '', NOW, policy([a, b], { threshold: 2 }), [a, b])
    const authority = authorityFrom([first.bytes])
    const home = { operator: a, first, authority, id: authority.fleet }
    const second = (signers: KeyPair[]): Uint8Array => nextPolicy(home, first, [c, d], signers, { threshold: 2 }).bytes
    expect(withPolicy(authority, second([a, b, c, d])).policy.operators).toEqual([c.publicKey, d.publicKey])
    for (const signers of [
      [a, b],
      [a, b, c],
      [c, d],
      [a, c, d],
      [b, d],
    ])
      expect(thrown(() => withPolicy(authority, second(signers)))).toEqual(unauthorized(/of the 2 signatures/))
    const gathered = cosign(POLICY, cosign(POLICY, nextPolicy(home, first, [c], [a]), b), c)
    expect(withPolicy(authority, gathered.bytes).policy.version).toBe(2)
  })

  it('ignores a duplicate policy, and rejects one that skips a version or forks the policy chain', () => {
    const operator = generateKeyPair()
    const home = fleet(operator)
    const second = nextPolicy(home, home.first, [operator], [operator])
    const rival = nextPolicy(home, home.first, [operator], [operator], { nonce: 2 })
    const third = nextPolicy(home, second, [operator], [operator])
    const now = withPolicy(home.authority, second.bytes)
    expect(withPolicy(now, second.bytes)).toBe(now)
    expect(withPolicy(home.authority, home.first.bytes)).toBe(home.authority)
    expect(withPolicy(now, third.bytes).policy.version).toBe(3)
    for (const [authority, bytes] of [
      [home.authority, third.bytes],
      [now, rival.bytes],
      [withPolicy(now, third.bytes), second.bytes],
    ] as [Authority, Uint8Array][])
      expect(thrown(() => withPolicy(authority, bytes))).toEqual(refusal('conflict', /is not based on/))
    expect(authorityFrom([home.first.bytes, second.bytes, third.bytes]).policy.version).toBe(3)
    expect(thrown(() => authorityFrom([home.first.bytes, third.bytes, second.bytes]))).toEqual(refusal('conflict'))
  })

  it('rejects a policy from another fleet and leaves the chain unchanged', () => {
    const home = fleet()
    const away = fleet()
    const foreign = nextPolicy(away, away.first, [away.operator], [away.operator, home.operator])
    expect(thrown(() => withPolicy(home.authority, foreign.bytes))).toEqual(unauthorized(/another fleet/))
    expect(home.authority.chain).toHaveLength(1)
  })

  it("requires a group's initial voters to be distinct and odd in number", () => {
    const operator = generateKeyPair()
    const voters = keys(4).map(key => nodeIdOf(key.publicKey))
    const chain = (genesisVoters: NodeId[]): Uint8Array[] => [
      sign(POLICY, '', NOW, policy([operator], { groups: { web: { genesisVoters } } }), [operator]).bytes,
    ]
    expect(authorityFrom(chain(voters.slice(0, 3)))).toBeDefined()
    for (const wrong of [[], voters.slice(0, 2), voters, [voters[0]!, voters[0]!, voters[1]!]])
      expect(thrown(() => authorityFrom(chain(wrong)))).toEqual(refusal('corrupt'))
  })
})

describe('a certificate', () => {
  it('admits a node whose invite an operator signed', () => {
    const home = fleet()
    const member = node(home, { group: 'web' })
    const admitted = checkCertificate(home.authority, member.certificate, NOW)
    expect(admitted).toMatchObject({ node: member.id, fresh: true })
    expect(admitted.invite.body.group).toBe('web')
  })

  it('still verifies a certificate after its invite expires, but flags the expiry', () => {
    const home = fleet()
    const member = node(home)
    expect(checkCertificate(home.authority, member.certificate, at(HOUR)).fresh).toBe(true)
    expect(checkCertificate(home.authority, member.certificate, at(HOUR + 1)).fresh).toBe(false)
  })

  it('rejects a certificate whose invite is from a non-operator or another fleet', () => {
    const home = fleet()
    const stranger = node(home, {}, generateKeyPair())
    expect(thrown(() => checkCertificate(home.authority, stranger.certificate, NOW))).toEqual(
      unauthorized(/not signed by an operator/),
    )
    const away = fleet(home.operator, { nonce: 2 })
    const foreign = node(away)
    expect(thrown(() => checkCertificate(home.authority, foreign.certificate, NOW))).toEqual(
      unauthorized(/another fleet/),
    )
    const smuggled = sign(CERTIFICATE, home.id, NOW, { node: foreign.id, invite: foreign.invite.bytes }, [
      foreign.inviteKey,
    ])
    expect(thrown(() => checkCertificate(home.authority, smuggled.bytes, NOW))).toEqual(
      unauthorized(/invite\/1: the statement belongs to another fleet/),
    )
  })

  it('rejects a certificate unless the invite key is its only signer', () => {
    const home = fleet()
    const member = node(home)
    const other = node(home)
    const body = { node: member.id, invite: member.invite.bytes }
    for (const signers of [[other.inviteKey], [home.operator], [member.key], [member.inviteKey, other.inviteKey]])
      expect(
        thrown(() => checkCertificate(home.authority, sign(CERTIFICATE, home.id, NOW, body, signers).bytes, NOW)),
      ).toEqual(unauthorized(/not signed with the key of its invite/))
  })

  it('rejects a certificate with a malformed invite', () => {
    const home = fleet()
    const { inviteKey, id } = node(home)
    for (const invite of [new Uint8Array(), home.first.bytes, Uint8Array.of(0xc0)]) {
      const made = sign(CERTIFICATE, home.id, NOW, { node: id, invite }, [inviteKey])
      expect(thrown(() => checkCertificate(home.authority, made.bytes, NOW))).toEqual(refusal('corrupt'))
    }
  })

  it('after an operator is removed, the members they invited stay valid but their invites admit no new nodes', () => {
    const operator = generateKeyPair()
    const successor = generateKeyPair()
    const home = fleet(operator)
    const member = node(home)
    const second = nextPolicy(home, home.first, [successor], [operator, successor])
    const now = withPolicy(home.authority, second.bytes)
    expect(checkCertificate(now, member.certificate, NOW)).toMatchObject({ node: member.id, fresh: false })
    const late = node(home, { expires: at(1000 * HOUR) }, operator)
    expect(checkCertificate(now, late.certificate, NOW).fresh).toBe(false)
    expect(checkCertificate(now, node(home, {}, successor).certificate, NOW).fresh).toBe(true)
    // A node rejects the new operator's invites until it has the policy that lists that operator.
    expect(thrown(() => checkCertificate(home.authority, node(home, {}, successor).certificate, NOW))).toEqual(
      unauthorized(/not signed by an operator/),
    )
  })
})

describe('a revocation', () => {
  const revoke = (home: ReturnType<typeof fleet>, id: NodeId, signer = home.operator): Uint8Array =>
    sign(REVOCATION, home.id, NOW, { node: id, reason: 'stolen' }, [signer]).bytes

  it("rejects a revoked node's certificate, member record, health report and reports of suspect peers", () => {
    const home = fleet()
    const member = node(home)
    const other = node(home)
    const after = withRevocation(home.authority, revoke(home, member.id))
    const body = {
      node: member.id,
      epoch: 1,
      seq: 1,
      health: 'passing' as const,
      reason: '',
      layers: [],
      images: [],
      taint: [],
    }
    const healthReport = sign(HEALTH_REPORT, home.id, NOW, body, [member.key]).bytes
    const suspicion = sign(
      SUSPICION,
      home.id,
      NOW,
      { subject: other.id, epoch: 1, seq: 1, evidence: 'silence', since: NOW },
      [member.key],
    ).bytes
    expect(openHealthReport(home.authority, healthReport).body.node).toBe(member.id)
    expect(openSuspicion(home.authority, suspicion).body.subject).toBe(other.id)
    expect(thrown(() => checkCertificate(after, member.certificate, NOW))).toEqual(
      refusal('refused', /revoked: stolen/),
    )
    expect(thrown(() => openRecord(after, signedRecord(home, member), NOW))).toEqual(refusal('refused', /revoked/))
    expect(thrown(() => openHealthReport(after, healthReport))).toEqual(refusal('refused', /revoked/))
    expect(thrown(() => openSuspicion(after, suspicion))).toEqual(refusal('refused', /revoked/))
    expect(checkCertificate(after, other.certificate, NOW).node).toBe(other.id)
    // A new invite does not readmit a revoked key.
    const again = sign(CERTIFICATE, home.id, NOW, { node: member.id, invite: other.invite.bytes }, [other.inviteKey])
    expect(thrown(() => checkCertificate(after, again.bytes, NOW))).toEqual(refusal('refused', /revoked/))
  })

  it('rejects a revocation from a non-operator or another fleet', () => {
    const home = fleet()
    const member = node(home)
    for (const signer of [member.key, member.inviteKey, generateKeyPair()])
      expect(thrown(() => withRevocation(home.authority, revoke(home, member.id, signer)))).toEqual(
        unauthorized(/not signed by an operator/),
      )
    const away = fleet(home.operator, { nonce: 2 })
    expect(thrown(() => withRevocation(home.authority, revoke(away, member.id)))).toEqual(unauthorized(/another fleet/))
  })

  it('a revocation is idempotent and survives a policy change', () => {
    const operator = generateKeyPair()
    const home = fleet(operator)
    const member = node(home)
    const after = withRevocation(home.authority, revoke(home, member.id))
    expect(withRevocation(after, revoke(home, member.id))).toBe(after)
    expect(home.authority.revoked.size).toBe(0)
    const rotated = withPolicy(after, nextPolicy(home, home.first, [operator], [operator]).bytes)
    expect(rotated.revoked.has(member.id)).toBe(true)
  })

  it('a revocation re-signed by a current operator replaces the original, even after a restart', () => {
    const [operator, successor] = [generateKeyPair(), generateKeyPair()]
    const home = fleet(operator)
    const member = node(home)
    const old = revoke(home, member.id)
    const rotated = withPolicy(
      withRevocation(home.authority, old),
      nextPolicy(home, home.first, [successor], [operator, successor]).bytes,
    )
    const renewed = revoke(home, member.id, successor)
    const signers = (authority: Authority) => authority.revoked.get(member.id)?.signers
    expect(signers(rotated)).toEqual([operator.publicKey])
    const after = withRevocation(rotated, renewed)
    expect(signers(after)).toEqual([successor.publicKey])
    expect(withRevocation(after, revoke(home, member.id, successor))).toBe(after)
    // Members still store and gossip the old revocation, so receiving it is not an error.
    expect(withRevocation(after, old)).toBe(after)
    expect(signers([old, renewed].reduce(withStoredRevocation, rotated))).toEqual([successor.publicKey])
  })

  it('loads a stored revocation even if its signer is no longer an operator', () => {
    const operator = generateKeyPair()
    const successor = generateKeyPair()
    const home = fleet(operator)
    const member = node(home)
    const rotated = authorityFrom([
      home.first.bytes,
      nextPolicy(home, home.first, [successor], [operator, successor]).bytes,
    ])
    const bytes = revoke(home, member.id)
    expect(thrown(() => withRevocation(rotated, bytes))).toEqual(unauthorized(/not signed by an operator/))
    expect(withStoredRevocation(rotated, bytes).revoked.has(member.id)).toBe(true)
    expect(thrown(() => withStoredRevocation(rotated, revoke(home, member.id, generateKeyPair())))).toEqual(
      unauthorized(/any current or former operator/),
    )
  })
})

describe('a publisher', () => {
  it('recognises only the publishers listed in the current policy', () => {
    const [publisher, stranger] = keys(2) as [KeyPair, KeyPair]
    const home = fleet(generateKeyPair(), { publishers: [publisher.publicKey] })
    const endorsed = (signers: KeyPair[]) =>
      sign(ENDORSEMENT, home.id, NOW, { image: 'a'.repeat(64) as Digest }, signers)
    expect(isPublisher(home.authority, endorsed([publisher]))).toBe(true)
    expect(isPublisher(home.authority, endorsed([stranger, publisher]))).toBe(true)
    expect(isPublisher(home.authority, endorsed([stranger]))).toBe(false)
    expect(isPublisher(home.authority, endorsed([home.operator]))).toBe(false)
  })
})

describe('an invite', () => {
  it('rejects an invite with a malformed class or label', () => {
    const home = fleet()
    const { publicKey } = generateKeyPair()
    for (const bounds of [{ class: 'no class' }, { group: '-x' }, { zone: '' }, { tags: { 'a b': 'c' } }]) {
      const invite = sign(INVITE, home.id, NOW, { key: publicKey, expires: NOW, ...bounds } as never, [home.operator])
      const key = generateKeyPair()
      const made = sign(CERTIFICATE, home.id, NOW, { node: nodeIdOf(key.publicKey), invite: invite.bytes }, [key])
      expect(thrown(() => checkCertificate(home.authority, made.bytes, NOW))).toEqual(refusal('corrupt'))
    }
  })
})
