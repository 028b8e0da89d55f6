// The secret of `fleetctl ui`. It arrives in the link's fragment, which a browser sends to nobody.
import { TOKEN_PARAMETER } from '../../../../protocol/api/page-actions.ts'

const KEY = 'fleetctl-ui-token'
const IN_FRAGMENT = new RegExp(`^#${TOKEN_PARAMETER}=([\\w-]+)`)

let inMemory: string | undefined

/**
 * Moves the token out of the address bar, so that it is not in screenshots or copied links. Other tabs find it in local
 * storage, which unlike a cookie belongs to one port. Returns whether the address had one.
 */
export function takeToken(): boolean {
  const token = IN_FRAGMENT.exec(location.hash)?.[1]
  if (token === undefined) return false
  history.replaceState(null, '', '#/')
  try {
    localStorage.setItem(KEY, token)
  } catch {
    inMemory = token
  }
  return true
}

function storedToken(): string | null {
  try {
    return localStorage.getItem(KEY)
  } catch {
    // The user has blocked site data.
    return null
  }
}

export function authorization(): Record<string, string> {
  const token = inMemory ?? storedToken()
  return token === null ? {} : { authorization: `Bearer ${token}` }
}
