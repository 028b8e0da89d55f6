import { randomInt } from 'node:crypto'
import { INVITE } from '../statements/admission.ts'
import { POLICY } from '../statements/policy.ts'
import { sign } from '../statements/statement.ts'
import { type FleetId, type Millis, millis, type NodeId } from './ids.ts'
import { generateKeyPair, type KeyPair } from './keys.ts'
import type { InviteToken } from './token.ts'

const FIRST_INVITE_TTL_MS = 10 * 60_000

/**
 * Creates a fleet's first policy, which makes the node `first` the initial voter of every group. Returns the invite
 * token that this node uses to join.
 */
export function createFleetGenesis(operator: KeyPair, first: NodeId, now: Millis): InviteToken {
  const policy = sign(
    POLICY,
    '',
    now,
    {
      version: 1,
      previous: null,
      operators: [operator.publicKey],
      threshold: 1,
      publishers: [operator.publicKey],
      groups: { '*': { genesisVoters: [first] } },
      nonce: randomInt(2 ** 48 - 1),
    },
    [operator],
  )
  const fleet = policy.id as string as FleetId
  const key = generateKeyPair()
  const invite = sign(INVITE, fleet, now, { key: key.publicKey, expires: millis(now + FIRST_INVITE_TTL_MS) }, [
    operator,
  ])
  return { fleet, chain: [policy.bytes], invite, key, bootstrap: [] }
}
