import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { packChain } from '../../../protocol/identity/token.ts'
import {
  type Address,
  certify,
  checkCertificate,
  encode,
  FleetError,
  formatToken,
  generateKeyPair,
  INVITE,
  type InviteToken,
  isToken,
  type KeyPair,
  LIMITS,
  nodeIdOf,
  parseToken,
  sign,
  withPolicy,
} from '../../../protocol/index.ts'
import { caseCount } from '../../sim/seeds.ts'
import { at, fleet, HOUR, NOW, nextPolicy, node, refusal, type TestFleet, thrown } from '../fleet.ts'

const BOOTSTRAP = ['/ip4/192.0.2.1/tcp/7946', '/ip6/2001:db8::1/tcp/7946'] as Address[]

function invite(home: TestFleet, rest: Partial<InviteToken> & { signer?: KeyPair; expires?: number } = {}): string {
  const key = generateKeyPair()
  const statement = sign(INVITE, home.id, NOW, { key: key.publicKey, expires: at(rest.expires ?? HOUR) }, [
    rest.signer ?? home.operator,
  ])
  return formatToken({ chain: [home.first.bytes], invite: statement, key, bootstrap: BOOTSTRAP, ...rest })
}

/** The groups of a medium-sized fleet. */
const GROUPS = Object.fromEntries(
  Array.from({ length: 20 }, (_, at) => [
    `group-${at}`,
    { genesisVoters: [0, 1, 2].map(() => nodeIdOf(generateKeyPair().publicKey)) },
  ]),
)

describe('an invite token', () => {
  it('carries the fleet ID, invite key and bootstrap addresses', () => {
    const home = fleet()
    const text = invite(home)
    expect(isToken(text)).toBe(true)
    expect(text).toMatch(/^fleet1\.[A-Za-z0-9_-]+$/)
    const token = parseToken(text, NOW)
    expect(token.fleet).toBe(home.id)
    expect(token.bootstrap).toEqual(BOOTSTRAP)
    expect(token.key.publicKey).toBe(token.invite.body.key)
  })

  it('an invite token lets its holder create a valid membership certificate', () => {
    const home = fleet()
    const token = parseToken(invite(home), NOW)
    const joining = nodeIdOf(generateKeyPair().publicKey)
    const certificate = certify(token, joining, NOW)
    expect(checkCertificate(home.authority, certificate.bytes, NOW)).toMatchObject({ node: joining, fresh: true })
  })

  it("verifies the invite against the latest policy in the token's chain", () => {
    const operator = generateKeyPair()
    const successor = generateKeyPair()
    const home = fleet(operator)
    const second = nextPolicy(home, home.first, [successor], [operator, successor])
    const chain = [home.first.bytes, second.bytes]
    expect(parseToken(invite(home, { chain, signer: successor }), NOW).fleet).toBe(home.id)
    expect(withPolicy(home.authority, second.bytes).policy.version).toBe(2)
    expect(thrown(() => parseToken(invite(home, { chain, signer: operator }), NOW))).toEqual(
      refusal('unauthorized', /not signed by an operator of its fleet/),
    )
  })

  it('an invite token stays under 128 KiB after 200 policy changes', () => {
    const home = fleet()
    const chain = [home.first]
    for (let count = 0; count < 200; count++)
      chain.push(nextPolicy(home, chain.at(-1)!, [home.operator], [home.operator], { groups: GROUPS }))
    const text = invite(home, { chain: chain.map(({ bytes }) => bytes) })
    expect(text.length).toBeLessThan(128 * 1024)
    expect(parseToken(text, NOW).chain).toHaveLength(201)
  })

  it('rejects an expired token and reports the expiry time and remedy', () => {
    const text = invite(fleet(), { expires: 0 })
    expect(parseToken(text, NOW)).toBeDefined()
    expect(thrown(() => parseToken(text, at(1)))).toEqual(
      refusal(
        'unauthorized',
        /^the invite expired on 2030-01-01T00:00:00\.000Z, and this host's clock reads 2030-01-01T00:00:00\.001Z; .* ask for a new invite: fleetctl invite$/,
      ),
    )
  })

  it('rejects text without the "fleet1." prefix', () => {
    for (const text of ['', 'fleet1', 'fleet2.AAAA', '192.0.2.1:7946', `x${invite(fleet())}`]) {
      expect(isToken(text)).toBe(false)
      expect(thrown(() => parseToken(text, NOW))).toEqual(refusal('bad-input', /must start with "fleet1\."/))
    }
  })

  it('rejects a token with a non-operator signer, the wrong fleet or a mismatched key', () => {
    const home = fleet()
    expect(thrown(() => parseToken(invite(home, { signer: generateKeyPair() }), NOW))).toEqual(
      refusal('unauthorized', /not signed by an operator/),
    )
    const away = fleet(home.operator, { nonce: 2 })
    expect(thrown(() => parseToken(invite(away, { chain: [home.first.bytes] }), NOW))).toEqual(
      refusal('unauthorized', /another fleet/),
    )
    expect(thrown(() => parseToken(invite(home, { key: generateKeyPair() }), NOW))).toEqual(
      refusal('bad-input', /its key does not match the invite/),
    )
  })

  it('rejects a truncated token as damaged', () => {
    const text = invite(fleet())
    for (let end = 'fleet1.'.length; end < text.length - 1; end++)
      expect(thrown(() => parseToken(text.slice(0, end), NOW))).toEqual(refusal('bad-input', /damaged/))
  })

  it('changing one character of a token either invalidates it or affects only its bootstrap addresses', async () => {
    const home = fleet()
    const text = invite(home)
    const good = parseToken(text, NOW)
    const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'
    await fc.assert(
      fc.property(fc.integer({ min: 7, max: text.length - 1 }), fc.constantFrom(...letters), (where, letter) => {
        const changed = text.slice(0, where) + letter + text.slice(where + 1)
        try {
          const token = parseToken(changed, NOW)
          // Bootstrap addresses are unsigned, which is safe because a wrong peer cannot authenticate.
          expect({ ...token, bootstrap: [], key: token.key.publicKey }).toEqual({
            ...good,
            bootstrap: [],
            key: good.key.publicKey,
          })
        } catch (error) {
          expect(error).toBeInstanceOf(FleetError)
          expect(['bad-input', 'unauthorized']).toContain((error as FleetError).code)
        }
      }),
      { numRuns: caseCount(1000) },
    )
  })

  it('rejects malformed or random token content as damaged', async () => {
    const as = (value: unknown): string => `fleet1.${Buffer.from(encode(value)).toString('base64url')}`
    const home = fleet()
    const packed = packChain([home.first.bytes])
    for (const value of [
      null,
      [],
      [packed, home.first.bytes, new Uint8Array(31), []],
      [packChain([Uint8Array.of(1)]), home.first.bytes, new Uint8Array(32), []],
      [packed, new Uint8Array(LIMITS.invite + 1), new Uint8Array(32), []],
      [packed, home.first.bytes, new Uint8Array(32), ['no multiaddr']],
      [packed, home.first.bytes, new Uint8Array(32), Array(17).fill(BOOTSTRAP[0])],
      [packChain([]), home.first.bytes, new Uint8Array(32), []],
      [Uint8Array.of(1, 2, 3), home.first.bytes, new Uint8Array(32), []],
    ])
      expect(thrown(() => parseToken(as(value), NOW))).toEqual(refusal('bad-input', /damaged/))
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), bytes => {
        const text = `fleet1.${Buffer.from(bytes).toString('base64url')}`
        expect(thrown(() => parseToken(text, NOW))).toEqual(refusal('bad-input', /damaged/))
      }),
      { numRuns: caseCount(1000) },
    )
  })

  it('rejects a token with a truncated key or an overlong policy chain', () => {
    const as = (value: unknown): string => `fleet1.${Buffer.from(encode(value)).toString('base64url')}`
    const home = fleet()
    const member = node(home)
    const good = [packChain([home.first.bytes]), member.invite.bytes, member.inviteKey.seed, BOOTSTRAP]
    expect(parseToken(as(good), NOW).fleet).toBe(home.id)
    for (const bad of [
      good.with(2, member.inviteKey.seed.subarray(1)),
      good.with(0, packChain(Array(200_000).fill(null))),
      good.with(0, packChain(Array(1_025).fill(home.first.bytes))),
    ])
      expect(thrown(() => parseToken(as(bad), NOW))).toEqual(refusal('bad-input', /damaged/))
  })

  it('rejects an oversized token', () => {
    const text = `fleet1.${'A'.repeat(400_000)}`
    expect(thrown(() => parseToken(text, NOW))).toEqual(refusal('bad-input', /damaged/))
  })
})
