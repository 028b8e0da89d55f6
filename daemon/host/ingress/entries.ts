// What a group knows about one name at one issuer, and when that calls for an order. Nothing here reads a clock.
import * as z from 'zod'
import { type Backoff, backoffMs, LIMITS } from '../../../protocol/index.ts'

export const MAX_PEM = 32 * 1024
/** Let's Encrypt allows five failed validations of a name in an hour. */
const RETRY: Backoff = { first: 60_000, last: 3_600_000, factor: 3 }
const MAX_RETRY_AFTER_MS = 7 * 86_400_000

const time = z.number().nonnegative()

export const entrySchema = z.object({
  name: z.string().max(253),
  /** Identifies the authority and the account, so that a change of either leads to a new certificate. */
  issuer: z.string().max(64),
  /** `pem` holds the chain and its key. */
  certificate: z.object({ pem: z.string().max(MAX_PEM), notBefore: time, notAfter: time }).nullable(),
  /** The last order, if it failed. It holds back every host of the group until `retryAt`. */
  failure: z
    .object({
      reason: z.string().max(LIMITS.reason),
      count: z.int().positive(),
      at: time,
      retryAt: time,
      /** A rollout after this generation ends the wait. Null if the authority asked for the wait. */
      generation: z.int().nonnegative().nullable(),
      /** The end of the certificate that the order was to replace, or 0. */
      replaces: time,
    })
    .nullable(),
})
export type Entry = z.infer<typeof entrySchema>

export const idOf = ({ name, issuer }: Pick<Entry, 'name' | 'issuer'>): string => `${name} ${issuer}`

export const emptyEntry = ({ name, issuer }: Pick<Entry, 'name' | 'issuer'>): Entry => ({
  name,
  issuer,
  certificate: null,
  failure: null,
})

/** Combines what two hosts know. The order of the arguments does not matter. */
export function merge(a: Entry, b: Entry): Entry {
  const certificate = latest(a.certificate, b.certificate, each => each.notAfter)
  const stillCounts = ({ failure }: Entry): Entry['failure'] =>
    failure?.replaces === (certificate?.notAfter ?? 0) ? failure : null
  return { ...a, certificate, failure: latest(stillCounts(a), stillCounts(b), each => each.at) }
}

function latest<T>(a: T | null, b: T | null, timeOf: (each: T) => number): T | null {
  if (a === null || b === null) return a ?? b
  return (timeOf(a) === timeOf(b) ? JSON.stringify(a) > JSON.stringify(b) : timeOf(a) > timeOf(b)) ? a : b
}

/** A certificate is renewed after two thirds of its lifetime. */
export const isDue = ({ certificate }: Entry, now: number): boolean =>
  certificate === null || now >= certificate.notBefore + ((certificate.notAfter - certificate.notBefore) * 2) / 3

/** Whether a failed order still holds back the next. One that a wrong clock dated in the future does not. */
export const isHeldBack = ({ failure }: Entry, now: number, generation: number): boolean =>
  failure !== null &&
  failure.at - LIMITS.clockSkew <= now &&
  now < failure.retryAt &&
  generation <= (failure.generation ?? generation)

export const isObsolete = ({ certificate, failure }: Entry, now: number): boolean =>
  Math.max(certificate?.notAfter ?? 0, failure?.retryAt ?? 0) + MAX_RETRY_AFTER_MS < now

export function withFailure(
  entry: Entry,
  { reason, retryAfterMs }: { readonly reason: string; readonly retryAfterMs?: number | undefined },
  now: number,
  generation: number,
): Entry {
  const earlier = entry.failure?.count ?? 0
  const waitMs = Math.max(backoffMs(RETRY, earlier), Math.min(retryAfterMs ?? 0, MAX_RETRY_AFTER_MS))
  const failure = {
    reason: reason.slice(0, LIMITS.reason),
    count: earlier + 1,
    at: now,
    retryAt: now + waitMs,
    generation: retryAfterMs === undefined ? generation : null,
    replaces: entry.certificate?.notAfter ?? 0,
  }
  return { ...entry, failure }
}
