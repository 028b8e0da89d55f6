import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { digest, label, nodeId, publicKey, time } from '../statements/fields.ts'
import { MAX_SECRET_PAYLOAD, secretMatches, secretName } from '../statements/secret.ts'
import { document, list } from './fields.ts'
import type { Route } from './route.ts'

const secretViewSchema = z.object({
  /** The stored name. A stack's secret is stored as FLEET_stack_SECRET_NAME, with `_` for each dash of the stack. */
  name: secretName,
  /** The current version. */
  version: digest,
  setAt: time,
  setBy: list(publicKey),
  /** False once the secret's signer is removed from the policy. New releases then cannot use the secret. */
  trusted: z.boolean(),
  /**
   * Hosts that are explicitly allowed to store the secret, in addition to those whose invite binds them to the group.
   */
  hosts: list(z.object({ node: nodeId, name: z.string() })),
})
export type SecretView = z.infer<typeof secretViewSchema>

const secretDeliverySchema = z.object({
  node: nodeId,
  name: z.string(),
  outcome: z.enum(['stored', 'not-admitted', 'too-old', 'unreachable', 'failed']),
  /** The cause of `failed`; otherwise empty. */
  reason: z.string(),
})
export type SecretDelivery = z.infer<typeof secretDeliverySchema>

const secretDraftSchema = z.object({
  isSet: z.boolean(),
  /** The next change to the secret must be signed after this time. */
  after: time,
  /** The hosts that the current version explicitly allows to store the secret, if they are still in the group. */
  hosts: list(nodeId),
  /** Set if `hosts` was copied from the secret's current version. Any host not listed was then left out on purpose. */
  inherited: z.literal(true).optional(),
  /** The versions of the secret that the next change should keep. */
  keep: list(digest),
})

const group = z.strictObject({ group: label })

export const SECRET_ROUTES = {
  'GET /v1/secrets/:group': {
    summary: "List the names and current versions of a group's secrets. The API never returns secret values",
    params: group,
    /** `unreachable` lists the group's members that did not answer, and so may have secrets that are not listed. */
    result: z.object({ secrets: list(secretViewSchema), unreachable: list(z.string()) }),
  },
  'GET /v1/secrets/:group/:name/draft': {
    summary: 'Get the allowed hosts and retained versions of a secret, which a client needs to sign a change',
    params: z.strictObject({ group: label, name: secretName }),
    result: secretDraftSchema,
  },
  'POST /v1/secrets/:group': {
    summary: 'Set or remove a secret with a signed statement. Fails unless at least one host stores it',
    params: group,
    body: z.strictObject({ statement: document(LIMITS.secret), payload: document(MAX_SECRET_PAYLOAD).optional() }),
    maxBody: 2 * (LIMITS.secret + MAX_SECRET_PAYLOAD),
    result: z.object({ name: secretName, version: digest, hosts: list(secretDeliverySchema) }),
  },
  'POST /v1/secrets/:group/compare': {
    summary: 'Compare secrets with hashes of values. Answers only for the secrets that the signer could read anyway',
    params: group,
    body: z.strictObject({ statement: document(LIMITS.secretComparison) }),
    maxBody: 2 * LIMITS.secretComparison,
    result: z.object({ matches: secretMatches }),
  },
} as const satisfies Record<string, Route>
