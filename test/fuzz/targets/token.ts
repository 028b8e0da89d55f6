import { packChain } from '../../../protocol/identity/token.ts'
import { encode, formatToken, type InviteToken, parseToken } from '../../../protocol/index.ts'
import { assertSame, HOSTILE, nils, type Target } from '../target.ts'
import { AUTHORITY, INVITE_OF_NODE, INVITED, NOW, OPERATOR } from '../world.ts'

const chain = AUTHORITY.chain.map(({ bytes }) => bytes)
const parts = [packChain(chain), INVITE_OF_NODE.bytes, INVITED.seed, ['/ip4/192.0.2.1/tcp/7946']] as const

/** Fuzzes the invite token parser. The input is the token's payload before base64url encoding. */
export const token: Target = {
  name: 'token',
  maxBytes: 256 * 1024 + 64,
  refusals: ['bad-input', 'unauthorized', 'refused'],
  seeds: () => [
    ...HOSTILE,
    encode(parts),
    encode([parts[0], INVITE_OF_NODE.bytes, OPERATOR.seed, []]),
    encode([packChain(nils(250_000) as never), ...parts.slice(1)]),
    encode([packChain(new Array(500).fill(chain[0])), ...parts.slice(1)]),
  ],
  run: input => parseToken(`fleet1.${Buffer.from(input).toString('base64url')}`, NOW),
  verify(parsed: InviteToken) {
    const { fleet, bootstrap } = parseToken(formatToken(parsed), NOW)
    assertSame('a token', { fleet: parsed.fleet, bootstrap: parsed.bootstrap }, { fleet, bootstrap })
  },
}
