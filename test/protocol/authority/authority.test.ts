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
  INVITE,
  isPublisher,
  type KeyPair,
  type NodeId,
  nodeIdOf,
  openRecord,
  openSuspicion,
  openVitals,
  POLICY,
  REVOCATION,
  SUSPICION,
  sign,
  VITALS,
  withPolicy,
  withRevocation,
  withStoredRevocation,
} from '../../../protocol/index.ts'
import { at, fleet, HOUR, keys, NOW, nextPolicy, node, policy, refusal, signedRecord, thrown } from '../fleet.ts'

const unauthorized = (message?: RegExp): object => refusal('unauthorized', message)

describe('a policy chain', () => {
  it('begins with policy 1, whose digest names the fleet', () => {
    const home = fleet()
    expect(home.authority.fleet).toBe(home.first.id)
    expect(home.authority.policy.version).toBe(1)
    expect(authorityFrom([home.first.bytes], home.id).fleet).toBe(home.id)
  })

  it('of another fleet is not taken for the one that was expected', () => {
    expect(thrown(() => authorityFrom([fleet().first.bytes], fleet().id))).toEqual(unauthorized(/belongs to fleet/))
  })

  it('does not begin with nothing, with a later policy or with one that names a fleet', () => {
    const operator = generateKeyPair()
    const home = fleet(operator)
    expect(thrown(() => authorityFrom([]))).toEqual(refusal('bad-input'))
    const second = nextPolicy(home, home.first, [operator], [operator])
    expect(thrown(() => authorityFrom([second.bytes]))).toEqual(unauthorized(/another fleet/))
    const late = sign(POLICY, '', NOW, policy([operator], { version: 2 }), [operator])
    expect(thrown(() => authorityFrom([late.bytes]))).toEqual(unauthorized(/begins with policy 1/))
    const orphan = sign(POLICY, '', NOW, policy([operator], { previous: 'a'.repeat(64) as Digest }), [operator])
    expect(thrown(() => authorityFrom([orphan.bytes]))).toEqual(unauthorized(/begins with policy 1/))
  })

  it('needs the threshold of its own operators at policy 1', () => {
    const [a, b, c, stranger] = keys(4) as [KeyPair, KeyPair, KeyPair, KeyPair]
    const first = (signers: KeyPair[]): Uint8Array =>
      sign(POLICY, '', NOW, policy([a, b, c], { threshold: 2 }), signers).bytes
    expect(authorityFrom([first([a, c])]).policy.threshold).toBe(2)
    expect(thrown(() => authorityFrom([first([a])]))).toEqual(unauthorized(/1 of the 2 signatures/))
    expect(thrown(() => authorityFrom([first([a, stranger])]))).toEqual(unauthorized(/1 of the 2 signatures/))
    const never = sign(POLICY, '', NOW, policy([a], { threshold: 2 }), [a])
    expect(thrown(() => authorityFrom([never.bytes]))).toEqual(unauthorized(/threshold 2 is more than its 1 operators/))
  })

  it('goes on only with the threshold of the policy before and with that of the new one', () => {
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

  it('skips no policy, takes none twice, and takes no other in the place of one', () => {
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
      expect(thrown(() => withPolicy(authority, bytes))).toEqual(refusal('conflict', /does not follow/))
    expect(authorityFrom([home.first.bytes, second.bytes, third.bytes]).policy.version).toBe(3)
    expect(thrown(() => authorityFrom([home.first.bytes, third.bytes, second.bytes]))).toEqual(refusal('conflict'))
  })

  it('takes nothing from another fleet, and is not changed by what it refuses', () => {
    const home = fleet()
    const away = fleet()
    const foreign = nextPolicy(away, away.first, [away.operator], [away.operator, home.operator])
    expect(thrown(() => withPolicy(home.authority, foreign.bytes))).toEqual(unauthorized(/another fleet/))
    expect(home.authority.chain).toHaveLength(1)
  })

  it('names voters that can have a majority, each once', () => {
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
  it('gives its node a place through the invite that an operator signed', () => {
    const home = fleet()
    const member = node(home, { group: 'web' })
    const admitted = checkCertificate(home.authority, member.certificate, NOW)
    expect(admitted).toMatchObject({ node: member.id, fresh: true })
    expect(admitted.invite.body.group).toBe('web')
  })

  it('is fresh until its invite expires, and holds after that for those who know it', () => {
    const home = fleet()
    const member = node(home)
    expect(checkCertificate(home.authority, member.certificate, at(HOUR)).fresh).toBe(true)
    expect(checkCertificate(home.authority, member.certificate, at(HOUR + 1)).fresh).toBe(false)
  })

  it('does not hang from the invite of a stranger or of another fleet', () => {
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
      unauthorized(/invite\/1: belongs to another fleet/),
    )
  })

  it('is signed with the key of its invite, alone', () => {
    const home = fleet()
    const member = node(home)
    const other = node(home)
    const body = { node: member.id, invite: member.invite.bytes }
    for (const signers of [[other.inviteKey], [home.operator], [member.key], [member.inviteKey, other.inviteKey]])
      expect(
        thrown(() => checkCertificate(home.authority, sign(CERTIFICATE, home.id, NOW, body, signers).bytes, NOW)),
      ).toEqual(unauthorized(/not signed with the key of its invite/))
  })

  it('carries an invite and nothing else', () => {
    const home = fleet()
    const { inviteKey, id } = node(home)
    for (const invite of [new Uint8Array(), home.first.bytes, Uint8Array.of(0xc0)]) {
      const made = sign(CERTIFICATE, home.id, NOW, { node: id, invite }, [inviteKey])
      expect(thrown(() => checkCertificate(home.authority, made.bytes, NOW))).toEqual(refusal('corrupt'))
    }
  })

  it('outlives the operator who let it in; the operator who was removed lets in nobody new', () => {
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
    // And nobody takes the successor's word before having the policy that names it.
    expect(thrown(() => checkCertificate(home.authority, node(home, {}, successor).certificate, NOW))).toEqual(
      unauthorized(/not signed by an operator/),
    )
  })
})

describe('a revocation', () => {
  const revoke = (home: ReturnType<typeof fleet>, id: NodeId, signer = home.operator): Uint8Array =>
    sign(REVOCATION, home.id, NOW, { node: id, reason: 'stolen' }, [signer]).bytes

  it('puts a node out for good: its certificate, record, vitals and suspicions', () => {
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
    const vitals = sign(VITALS, home.id, NOW, body, [member.key]).bytes
    const suspicion = sign(
      SUSPICION,
      home.id,
      NOW,
      { subject: other.id, epoch: 1, seq: 1, evidence: 'silence', since: NOW },
      [member.key],
    ).bytes
    expect(openVitals(home.authority, vitals).body.node).toBe(member.id)
    expect(openSuspicion(home.authority, suspicion).body.subject).toBe(other.id)
    expect(thrown(() => checkCertificate(after, member.certificate, NOW))).toEqual(
      refusal('refused', /revoked: stolen/),
    )
    expect(thrown(() => openRecord(after, signedRecord(home, member), NOW))).toEqual(refusal('refused', /revoked/))
    expect(thrown(() => openVitals(after, vitals))).toEqual(refusal('refused', /revoked/))
    expect(thrown(() => openSuspicion(after, suspicion))).toEqual(refusal('refused', /revoked/))
    expect(checkCertificate(after, other.certificate, NOW).node).toBe(other.id)
    // A new invite does not bring the same key back.
    const again = sign(CERTIFICATE, home.id, NOW, { node: member.id, invite: other.invite.bytes }, [other.inviteKey])
    expect(thrown(() => checkCertificate(after, again.bytes, NOW))).toEqual(refusal('refused', /revoked/))
  })

  it('is an operator’s to make, of this fleet', () => {
    const home = fleet()
    const member = node(home)
    for (const signer of [member.key, member.inviteKey, generateKeyPair()])
      expect(thrown(() => withRevocation(home.authority, revoke(home, member.id, signer)))).toEqual(
        unauthorized(/not signed by an operator/),
      )
    const away = fleet(home.operator, { nonce: 2 })
    expect(thrown(() => withRevocation(home.authority, revoke(away, member.id)))).toEqual(unauthorized(/another fleet/))
  })

  it('counts once, and stays when the policy changes', () => {
    const operator = generateKeyPair()
    const home = fleet(operator)
    const member = node(home)
    const after = withRevocation(home.authority, revoke(home, member.id))
    expect(withRevocation(after, revoke(home, member.id))).toBe(after)
    expect(home.authority.revoked.size).toBe(0)
    const rotated = withPolicy(after, nextPolicy(home, home.first, [operator], [operator]).bytes)
    expect(rotated.revoked.has(member.id)).toBe(true)
  })

  it('of an operator who was removed gives way to that of one who stayed, now and at a restart', () => {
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
    // Members keep the old one too, and pass it on: that is no fault.
    expect(withRevocation(after, old)).toBe(after)
    expect(signers([old, renewed].reduce(withStoredRevocation, rotated))).toEqual([successor.publicKey])
  })

  it('that was kept is taken back at a restart, though its operator is none any more', () => {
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
  it('is one whom the current policy names', () => {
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
  it('is refused with a malformed class or label', () => {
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
