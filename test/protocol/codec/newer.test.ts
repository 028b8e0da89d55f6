import { describe, expect, test } from 'vitest'
import {
  encode,
  formatToken,
  generateKeyPair,
  HEALTH_REPORT,
  INVITE,
  type Invite,
  markCritical,
  NODE_ORDER,
  open,
  openEvidence,
  openManifest,
  openRecord,
  PLAN,
  POLICY,
  parseToken,
  type StatementKind,
  SUSPICION,
  sha256,
  sign,
} from '../../../protocol/index.ts'
import { plan } from '../../rollout/ledger/fixtures.ts'
import { manifestOf } from '../../support/manifest.ts'
import { fleet, NOW, node, policy, refusal, signedRecord, thrown } from '../fleet.ts'

const home = fleet()
const host = node(home)
const signed = <T>(kind: StatementKind<T>, body: object): Uint8Array =>
  sign(kind, home.id, NOW, body as T, [home.operator]).bytes
const reopened = <T>(kind: StatementKind<T>, body: object): T => open(kind, home.id, signed(kind, body)).body
const upgrade = (what: string) => refusal('refused', new RegExp(`uses ${what}, which .*; upgrade fleetd`))

const POLICY_BODY = policy([home.operator], { groups: { web: { genesisVoters: [host.id] } } })
const BODIES: [string, StatementKind<unknown>, object][] = [
  ['plan', PLAN, plan().body],
  ['policy', POLICY, POLICY_BODY],
  ['invite', INVITE, host.invite.body],
]

describe.each(BODIES)('critical fields of a %s', (_, kind, body) => {
  test('accepts an unknown field that is not marked critical', () => {
    expect(reopened(kind, { ...body, freeze: true })).toMatchObject(body)
  })

  test('accepts known fields that are marked critical', () => {
    expect(reopened(kind, markCritical(body, ...Object.keys(body)))).toMatchObject(body)
  })

  test.each(['freeze', 'constructor'])('rejects the unknown critical field %s', field => {
    const newer = markCritical({ ...body, [field]: true }, field)
    expect(thrown(() => reopened(kind, newer))).toEqual(upgrade(`the field "${field}"`))
  })
})

test('rejects an unknown field marked critical, even if it is nested in a map, list or other field', () => {
  const known = ['groups.*.protected', 'deployers.*.secrets']
  expect(reopened(POLICY, markCritical(POLICY_BODY, ...known)).version).toBe(1)
  expect(reopened(PLAN, markCritical(plan().body, 'zones.cap', 'windows.*.cron')).generation).toBeGreaterThan(0)
  for (const path of ['groups.*.freeze', 'deployers.*.expires', 'threshold.weights'])
    expect(thrown(() => reopened(POLICY, markCritical(POLICY_BODY, ...known, path)))).toEqual(
      upgrade(`the field "${path.replace('*', '\\*')}"`),
    )
})

test('suggests upgrading fleetd for an unparsable value only if its field is marked critical', () => {
  const body = { ...POLICY_BODY, groups: { web: { genesisVoters: [host.id], maxUnavailable: { perZone: 1 } } } }
  expect(thrown(() => reopened(POLICY, body))).toEqual(refusal('corrupt'))
  expect(thrown(() => reopened(POLICY, markCritical(body, 'groups.*.maxUnavailable')))).toEqual(
    upgrade('a new form of the field "groups.\\*.maxUnavailable"'),
  )
})

test.each([['freeze'], [[7]], [['\u001b[2J']], [Array.from({ length: 33 }, () => 'nonce')]])(
  'rejects the malformed critical field list %j',
  critical => expect(thrown(() => reopened(POLICY, { ...POLICY_BODY, critical }))).toEqual(refusal('corrupt')),
)

test('reports a bad signature, not a need to upgrade, if a statement from a newer fleetd is badly signed', () => {
  const bytes = signed(POLICY, markCritical(POLICY_BODY, 'freeze'))
  bytes[bytes.length - 1]! ^= 1
  expect(thrown(() => open(POLICY, home.id, bytes))).toEqual(refusal('unauthorized'))
})

test.each<[StatementKind<unknown>, object, string]>([
  [PLAN, plan().body, 'strategy'],
  [PLAN, plan().body, 'coordination'],
  [PLAN, plan().body, 'purpose'],
  [POLICY, POLICY_BODY, 'pushes'],
  [NODE_ORDER, { node: host.id, layer: null, until: NOW, reason: '' }, 'act'],
])('asks for an upgrade when a signed document has an unknown enum value (%#)', (kind, body, field) => {
  expect(thrown(() => reopened(kind, { ...body, [field]: 'later' }))).toEqual(
    upgrade(`the value "later" for "${field}"`),
  )
  expect(thrown(() => reopened(kind, { ...body, [field]: 7 }))).toEqual(refusal('corrupt'))
})

test('distinguishes a newer statement version from a corrupt statement', () => {
  const as = (domain: string) => thrown(() => open(PLAN, home.id, signed({ ...PLAN, domain }, {})))
  expect(as('fleetd/plan/2')).toEqual(upgrade('the format fleetd/plan/2'))
  expect(as('fleetd/order/2')).toEqual(refusal('corrupt'))
})

test("asks for an upgrade when a token's invite has an unknown critical field", () => {
  const key = generateKeyPair()
  const body = markCritical({ ...host.invite.body, key: key.publicKey }, 'subnet')
  const invite = sign(INVITE, home.id, NOW, body, [home.operator])
  const token = formatToken({ chain: [home.first.bytes], invite, key, bootstrap: [] })
  expect(() => parseToken(token, NOW)).toThrow(/the invite uses the field "subnet".*upgrade fleetd/)
})

describe('unknown enum values from a newer member', () => {
  test("accepts a member record with unknown enum values, but still checks it against the member's invite", () => {
    const edge = node(home, { class: 'edge' } as unknown as Invite)
    const claim = (change: object) => openRecord(home.authority, signedRecord(home, edge, change), NOW).body
    const services = [{ name: 'feed', port: 443, protocol: 'quic' }]
    expect(claim({ class: 'edge', presence: 'napping', services })).toMatchObject({
      class: 'edge',
      presence: 'here',
      services,
    })
    expect(thrown(() => claim({ class: 'cloud' }))).toEqual(refusal('unauthorized'))
    expect(thrown(() => claim({ class: '\u001b[2J' }))).toEqual(refusal('corrupt'))
  })

  test('maps unrecognised health values in a health report to "unknown"', () => {
    const report = (health: string, state: string) => ({
      node: host.id,
      epoch: 1,
      seq: 1,
      health,
      reason: '',
      images: [],
      taint: [],
      layers: [{ layer: 'app', digest: null, version: null, state: 'migrating', progress: 1, health }],
      services: [{ name: 'feed', health, weight: 1 }],
      promises: [{ name: 'backup', state, reason: '' }],
    })
    expect(reopened(HEALTH_REPORT, report('degraded', 'overdue'))).toEqual(report('unknown', 'unknown'))
  })

  test('treats an unknown evidence type in a suspicion as "silence" (no reply to probes)', () => {
    const body = { subject: host.id, epoch: 1, seq: 1, evidence: 'power-off', since: NOW }
    expect(reopened(SUSPICION, body).evidence).toBe('silence')
  })

  test('accepts an evidence bundle whose "cause" field has an unrecognized value', () => {
    const evidence = {
      format: 'fleetd/evidence/1',
      node: host.id,
      name: 'n1',
      layer: 'app',
      image: home.first.id,
      version: null,
      slot: 'a',
      at: NOW,
      cause: 'migrated',
      reason: '',
      log: '',
      drift: null,
      program: { state: 'running', reason: '' },
      health: { health: 'passing', reason: '' },
    }
    expect(openEvidence(Buffer.from(JSON.stringify(evidence)))).toEqual(evidence)
  })
})

test.each([
  [{ format: 3 }, 'manifest format 3'],
  [{ kind: 'disk' }, 'the value "disk" for "kind"'],
])('reports that fleetd must be upgraded to read a manifest with %j', (change, what) => {
  const bytes = encode({ ...manifestOf([]), ...change })
  expect(thrown(() => openManifest(bytes, sha256(bytes)))).toEqual(upgrade(what))
})
