import { createHash, timingSafeEqual } from 'node:crypto'
import { TEXTS } from './error-texts.ts'

/** Tracks a client's handshake and authentication, which must come first and in that order. */
export interface Gate {
  /**
   * Returns the reason for refusing a command, or undefined if the command may run. If `last` is true, the connection
   * is closed after the refusal.
   */
  refusal(command: string): { readonly text: string; readonly last: boolean } | undefined
  /** Handles `handshake`. Returns the error text, or '' on success. */
  handshake(version: number | bigint): string
  /** Handles `auth`. Returns the error text, or '' on success. */
  authenticate(token: string): string
  /** True after the handshake and, if a token is required, authentication. */
  open(): boolean
}

/** Creates the handshake and authentication state for one client. Authentication is required only if `token` is set. */
export function createGate(token: string | undefined): Gate {
  let hasHandshake = false
  let isAuthenticated = token === undefined
  return {
    refusal(command) {
      if (command !== 'handshake' && !hasHandshake) return { text: TEXTS.handshakeRequired, last: true }
      if (command !== 'handshake' && command !== 'auth' && !isAuthenticated)
        return { text: TEXTS.authRequired, last: false }
      return undefined
    },
    handshake(version) {
      if (version !== 1) return TEXTS.unsupportedVersion
      if (hasHandshake) return TEXTS.duplicateHandshake
      hasHandshake = true
      return ''
    },
    authenticate(offered) {
      if (!same(offered, token ?? '')) return TEXTS.invalidToken
      isAuthenticated = true
      return ''
    },
    open: () => hasHandshake && isAuthenticated,
  }
}

/** Compares two strings in constant time. */
function same(a: string, b: string): boolean {
  const digest = (text: string): Buffer => createHash('sha256').update(text).digest()
  return timingSafeEqual(digest(a), digest(b))
}
