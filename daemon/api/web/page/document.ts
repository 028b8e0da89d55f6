import { decode } from '@msgpack/msgpack'
import type { Order, Plan, Policy } from '../../../../protocol/index.ts'
import { plural, short, stampOf } from './format.ts'

/** A summary of a document that was saved with `--sign`. The page leaves verifying the document to the daemon. */
export interface SignedDocument {
  /** The API route to which the document is submitted. */
  readonly path: string
  readonly statement: string
  /** A one-sentence description. */
  readonly says: string
  readonly reason: string
  readonly signed: string
}

/** The maximum length of a file that the page parses. It exceeds that of any document that a daemon accepts. */
const MAX_LENGTH = 4 * 1024 * 1024

/** Returns undefined if the text is not a signed document of a kind that the page can submit. */
export function readDocument(text: string): SignedDocument | undefined {
  const statement = text.trim()
  if (statement.length > MAX_LENGTH || !/^[\w-]+$/.test(statement)) return undefined
  try {
    const [body, signatures] = decode(bytesOf(statement)) as [Uint8Array, unknown[]]
    const [domain, , at, said] = decode(body) as [string, string, number, unknown]
    const signed = `${plural(signatures.length, 'signature')}, the first at ${stampOf(at)}`
    const kind = KINDS[domain]
    return kind === undefined ? undefined : { path: kind.path, statement, signed, ...kind.read(said as never) }
  } catch {
    return undefined
  }
}

type Read<T> = (body: T) => Pick<SignedDocument, 'says' | 'reason'>

const plan: Read<Plan> = ({ group, generation, layer, version, image, roster, strategy, reason }) => ({
  says: `Generation ${generation} of group ${group}: update layer ${layer} on ${plural(roster.length, 'member')} to ${version} (${short(image)}), ${strategy}`,
  reason,
})
const order: Read<Order> = ({ verb, group, generation, reason }) => ({
  says: `${verb} generation ${generation} of group ${group}`,
  reason,
})
const policy: Read<Policy> = ({ version, operators, publishers, threshold }) => ({
  says: `Policy ${version}: ${plural(operators.length, 'operator')} (${threshold} must sign each change) and ${plural(publishers.length, 'publisher')}`,
  reason: '',
})
const KINDS: Readonly<Record<string, { readonly path: string; readonly read: Read<never> }>> = {
  'fleetd/plan/1': { path: 'v1/rollouts', read: plan },
  'fleetd/order/1': { path: 'v1/orders', read: order },
  'fleetd/policy/1': { path: 'v1/policy', read: policy },
}

const bytesOf = (base64url: string): Uint8Array =>
  Uint8Array.from(atob(base64url.replaceAll('-', '+').replaceAll('_', '/')), char => char.charCodeAt(0))
