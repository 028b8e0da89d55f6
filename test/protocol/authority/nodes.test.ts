import { describe, expect, it } from 'vitest'
import {
  assertWithinInvite,
  EVENT,
  HEALTH_REPORT,
  type KeyPair,
  LIMITS,
  type NodeId,
  openEvent,
  openHealthReport,
  openRecord,
  openSuspicion,
  RECORD,
  REVOCATION,
  SUSPICION,
  sign,
  withRevocation,
} from '../../../protocol/index.ts'
import { at, fleet, HOUR, NOW, node, record, refusal, signedRecord, thrown } from '../fleet.ts'

const unauthorized = (message?: RegExp): object => refusal('unauthorized', message)

describe('a node record', () => {
  it("accepts a self-signed record with the node's own certificate", () => {
    const home = fleet()
    const member = node(home)
    expect(openRecord(home.authority, signedRecord(home, member, { seq: 7 }), NOW).body).toMatchObject({
      node: member.id,
      seq: 7,
    })
  })

  it("rejects a record signed by another key or carrying another node's certificate", () => {
    const home = fleet()
    const member = node(home)
    const other = node(home)
    const spoken = (body: Parameters<typeof record>[0], signers: KeyPair[]): Uint8Array =>
      sign(RECORD, home.id, NOW, record(body), signers).bytes
    for (const signers of [[other.key], [home.operator], [member.inviteKey], [member.key, other.key]])
      expect(thrown(() => openRecord(home.authority, spoken(member, signers), NOW))).toEqual(
        unauthorized(/signed only by the node that it describes/),
      )
    const nobody = { id: `12D3Koo${'1'.repeat(45)}` as typeof member.id, certificate: member.certificate }
    expect(thrown(() => openRecord(home.authority, spoken(nobody, [member.key]), NOW))).toEqual(
      unauthorized(/signed only by the node that it describes/),
    )
    const borrowed = { id: member.id, certificate: other.certificate }
    expect(thrown(() => openRecord(home.authority, spoken(borrowed, [member.key]), NOW))).toEqual(
      unauthorized(/a different node's certificate/),
    )
  })

  it('rejects a record or certificate from another fleet', () => {
    const home = fleet()
    const away = fleet(home.operator, { nonce: 2 })
    const foreign = node(away)
    expect(thrown(() => openRecord(home.authority, signedRecord(away, foreign), NOW))).toEqual(
      unauthorized(/another fleet/),
    )
    const smuggled = sign(RECORD, home.id, NOW, record(foreign), [foreign.key])
    expect(thrown(() => openRecord(home.authority, smuggled.bytes, NOW))).toEqual(unauthorized(/another fleet/))
  })

  it('accepts a record from a node with a wrong clock', () => {
    const home = fleet()
    const member = node(home)
    const signedAt = (ahead: number): Uint8Array => sign(RECORD, home.id, at(ahead), record(member), [member.key]).bytes
    for (const ahead of [1000 * HOUR, -1000 * HOUR])
      expect(openRecord(home.authority, signedAt(ahead), NOW)).toBeDefined()
  })

  it.each([
    ['class', { class: 'cloud' }, { class: 'physical' }],
    ['zone', { zone: 'a' }, { zone: 'b' }],
    ['group', { group: 'web' }, { group: 'db' }],
    ['tag', { tags: { role: 'web' } }, { tags: { role: 'db' } }],
    ['missing tag', { tags: { role: 'web' } }, { tags: {} }],
    ['tag named after an Object.prototype property', { tags: { constructor: 'x' } }, { tags: {} }],
  ] as const)("rejects a record that violates its invite's constraints: %s", (_, bounds, claim) => {
    const home = fleet()
    const member = node(home, bounds)
    expect(openRecord(home.authority, signedRecord(home, member, bounds), NOW)).toBeDefined()
    expect(thrown(() => openRecord(home.authority, signedRecord(home, member, claim), NOW))).toEqual(
      unauthorized(/the invite (is for|requires)/),
    )
  })

  it('allows any class, zone, group or tag that the invite does not constrain', () => {
    const free = { class: 'physical', zone: 'b', group: 'db', tags: { any: 'thing' } } as const
    const { key, expires } = node(fleet()).invite.body
    expect(() => assertWithinInvite(free, { key, expires })).not.toThrow()
    expect(() => assertWithinInvite(free, { key, expires, tags: { any: 'thing' } })).not.toThrow()
  })
})

describe('health reports and suspicions', () => {
  it('rejects a health report not signed by its own node, and a suspect-node report with two signers', () => {
    const home = fleet()
    const member = node(home)
    const other = node(home)
    const body = {
      node: member.id,
      epoch: 1,
      seq: 1,
      health: 'unknown' as const,
      reason: '',
      layers: [],
      images: [],
      taint: [],
    }
    expect(
      thrown(() => openHealthReport(home.authority, sign(HEALTH_REPORT, home.id, NOW, body, [other.key]).bytes)),
    ).toEqual(unauthorized(/signed only by the node that it describes/))
    const doubt = { subject: other.id, epoch: 1, seq: 1, evidence: 'silence' as const, since: NOW }
    const choir = sign(SUSPICION, home.id, NOW, doubt, [member.key, other.key]).bytes
    expect(thrown(() => openSuspicion(home.authority, choir))).toEqual(unauthorized(/one signature, found 2/))
  })
})

describe('a user event', () => {
  it('accepts an event signed by its author until the author is revoked', () => {
    const home = fleet()
    const [author, other] = [node(home), node(home)]
    const body = {
      node: author.id,
      seq: 1,
      ltime: 1,
      name: 'deploy',
      payload: new Uint8Array(LIMITS.eventPayload),
      coalesce: false,
      after: Array.from({ length: LIMITS.eventAfter }, (): [NodeId, number] => [other.id, Number.MAX_SAFE_INTEGER]),
    }
    const { bytes } = sign(EVENT, home.id, NOW, body, [author.key])
    expect(openEvent(home.authority, bytes).body.name).toBe('deploy')
    expect(thrown(() => openEvent(home.authority, sign(EVENT, home.id, NOW, body, [other.key]).bytes))).toEqual(
      unauthorized(/signed only by the node that it describes/),
    )
    const late = sign(EVENT, home.id, at(HOUR), body, [author.key])
    expect(openEvent(home.authority, late.bytes).clock).toBe(at(HOUR))
    const revocation = sign(REVOCATION, home.id, NOW, { node: author.id, reason: 'gone' }, [home.operator])
    expect(thrown(() => openEvent(withRevocation(home.authority, revocation.bytes), bytes))).toEqual(
      refusal('refused', /revoked/),
    )
  })

  it('rejects an event with an invalid name, a zero sequence number or an oversized payload', () => {
    const home = fleet()
    const author = node(home)
    const made = (change: object): Uint8Array =>
      sign(
        EVENT,
        home.id,
        NOW,
        {
          node: author.id,
          seq: 1,
          ltime: 1,
          name: 'n',
          payload: new Uint8Array(),
          coalesce: false,
          after: [],
          ...change,
        },
        [author.key],
      ).bytes
    for (const change of [
      { name: '' },
      { name: 'a\0b' },
      { name: 'x'.repeat(LIMITS.eventName + 1) },
      { seq: 0 },
      { payload: new Uint8Array(LIMITS.eventPayload + 1) },
    ])
      expect(thrown(() => openEvent(home.authority, made(change)))).toEqual(refusal('corrupt'))
  })
})
