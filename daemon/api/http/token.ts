import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { Logger } from 'pino'
import { createTokenBucket, type TokenBucket } from '../../../membership/index.ts'
import { FleetError, setRecent } from '../../../protocol/index.ts'
import { clientKeyOf } from '../../base/client-key.ts'
import type { Access } from './access.ts'

/** Each client may send a burst of 10 wrong tokens, then one every 8 seconds. */
const WRONG_TOKEN_RATE = { perSecond: 1 / 8, burst: 10 }
/** How many clients are tracked. Beyond that, the one whose last wrong token is oldest is evicted. */
const MAX_CLIENTS = 1_024

/**
 * Creates the check of the bearer token (RFC 6750), which throws `unauthenticated` for a missing or wrong token. To
 * stop guessing, a client that has sent too many wrong tokens gets `too-many` even for the right token.
 */
export function createTokenCheck(
  { token, metricsToken, now }: Omit<Access, 'identity'>,
  log: Logger,
): (request: IncomingMessage) => void {
  const wrong = new Map<string, TokenBucket>()

  const recordWrongToken = (asker: string, bucket: TokenBucket): void => {
    bucket.take(now(), 1)
    if (bucket.readyAt(now(), 1) > now())
      log.warn({ asker }, `too many wrong API tokens from ${asker}; rate limiting this client`)
    setRecent(wrong, asker, bucket, MAX_CLIENTS)
  }

  return request => {
    const asker = clientKeyOf(request.socket.remoteAddress ?? '')
    const bucket = wrong.get(asker) ?? createTokenBucket(WRONG_TOKEN_RATE.perSecond, WRONG_TOKEN_RATE.burst)
    const wait = bucket.readyAt(now(), 1) - now()
    if (wait > 0) {
      const seconds = Math.ceil(wait / 1_000)
      throw new FleetError('too-many', `too many wrong tokens from ${asker}; try again in ${seconds} s`, {
        detail: { retryAfter: seconds },
      })
    }
    const [, shown] = /^Bearer +(\S+) *$/i.exec(request.headers.authorization ?? '') ?? []
    if (shown === undefined)
      throw new FleetError(
        'unauthenticated',
        token === undefined
          ? 'this address serves only GET /metrics, with "Authorization: Bearer TOKEN"; the rest of the API needs a daemon with --api-token-file'
          : 'this API address requires a token: send it as "Authorization: Bearer TOKEN", or run fleetctl with --api-token-file FILE',
      )
    if (matches(shown, token)) return
    if (matches(shown, metricsToken)) return assertIsScrape(request)
    recordWrongToken(asker, bucket)
    const flag = token === undefined ? '--metrics-token-file' : '--api-token-file'
    throw new FleetError('unauthenticated', `the token is wrong; use the one in the daemon's ${flag}`)
  }
}

function assertIsScrape({ method, url = '' }: IncomingMessage): void {
  if (method !== 'GET' || url.split('?')[0] !== '/metrics')
    throw new FleetError('unauthorized', "this token opens only GET /metrics; use the daemon's --api-token-file")
}

/** Compares hashes, which have equal length, so that timing reveals nothing about the token. */
const matches = (shown: string, token: string | undefined): boolean =>
  token !== undefined && timingSafeEqual(hash(shown), hash(token))

const hash = (text: string): Buffer => createHash('sha256').update(text).digest()
