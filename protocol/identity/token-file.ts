import { FleetError } from '../errors.ts'

/** The maximum size of a token file. */
export const MAX_TOKEN_FILE_BYTES = 1_024
const MAX_TOKEN_BYTES = 512

/** The syntax of a bearer token (RFC 6750, 2.1). The minimum length of 16 makes a random token infeasible to guess. */
const BEARER = /^[A-Za-z0-9._~+/-]{16,512}={0,2}$/

export interface TokenFile {
  readonly path: string
  /** The file's mode, as stat(2) reports it. */
  readonly mode: number
  /** The content; '' if the file exceeds `MAX_TOKEN_FILE_BYTES`. */
  readonly text: string
}

/**
 * Returns the trimmed token from a file. `use` names the token's purpose in errors. Throws `refused` if other users can
 * read the file, and `bad-input` if it holds no token.
 */
export function tokenIn({ path, mode, text }: TokenFile, use: string): string {
  if ((mode & 0o077) !== 0)
    throw new FleetError(
      'refused',
      `the token for ${use} in ${path} can be read by others (mode ${(mode & 0o777).toString(8)}); run: chmod 600 ${path}`,
    )
  const token = text.trim()
  if (token === '' || new TextEncoder().encode(token).byteLength > MAX_TOKEN_BYTES)
    throw new FleetError('bad-input', `${path} should hold a token for ${use} (1 to ${MAX_TOKEN_BYTES} bytes long)`)
  return token
}

/** Like `tokenIn`, for an HTTP token that guards remote access: it must be hard to guess and valid in a header. */
export function bearerIn(file: TokenFile, use: string): string {
  const token = tokenIn(file, use)
  if (BEARER.test(token)) return token
  throw new FleetError(
    'bad-input',
    `the token for ${use} in ${file.path} should be 16 to 512 letters, digits and -._~+/ on one line; make one with: (umask 077; openssl rand -hex 32 > ${file.path})`,
  )
}
