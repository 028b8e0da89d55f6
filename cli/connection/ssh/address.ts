import { FleetError } from '../../../protocol/errors.ts'

export interface SshTarget {
  readonly user: string | undefined
  /** A host name, an IP address without brackets, or an alias from the user's ssh configuration. */
  readonly host: string
  readonly port: number | undefined
  /** The path of the daemon's socket on the remote host, or undefined for the default path. */
  readonly socket: string | undefined
}

const SCHEME = 'ssh://'
const PARTS = /^(?:([^/]*)@)?(\[[^\]]*\]|[^:/]*)(?::([^/]*))?(\/.*)?$/s
// Restrict the characters in user and host names. ssh would read a leading "-" as an option, and a ProxyCommand passes
// both names to a shell.
const USER = /^\w[\w.@+-]*$/
const HOST = /^(?:\w[\w.-]*|\[[\da-f:.]+(?:%\w[\w.-]*)?\])$/i

/** Parses `[ssh://][user@]host[:port][/socket]`. Throws `bad-input`. */
export function parseSshTarget(text: string): SshTarget {
  const refuse = (cause: string): never => {
    throw new FleetError(
      'bad-input',
      `${JSON.stringify(text.slice(0, 120))} is not an SSH address: ${cause}; use ssh://[USER@]HOST[:PORT][/SOCKET]`,
    )
  }
  const trimmed = text.trim()
  const [, user, host = '', port, socket] =
    PARTS.exec(trimmed.startsWith(SCHEME) ? trimmed.slice(SCHEME.length) : trimmed) ?? []
  if (user?.startsWith('-') || host.startsWith('-')) refuse('a user or host cannot begin with "-"')
  if (user?.includes(':'))
    throw new FleetError(
      'bad-input',
      'an SSH address cannot hold a password; use an SSH key, or let ssh prompt for the password',
    )
  if (user !== undefined && !USER.test(user)) refuse('the user name is invalid')
  if (port?.includes(':')) refuse('an IPv6 address needs brackets, as in [2001:db8::1]')
  if (!HOST.test(host)) refuse('the host name is missing or invalid')
  if (port !== undefined && !(/^[1-9]\d{0,4}$/.test(port) && Number(port) <= 65_535))
    refuse('the port must be a number from 1 to 65535')
  return {
    user,
    host: host.replace(/^\[|\]$/g, ''),
    port: port === undefined ? undefined : Number(port),
    socket: socket === '/' ? undefined : socket,
  }
}

/** Formats an SSH target as `user@host:port`, for messages. */
export const nameOf = ({ user, host, port }: SshTarget): string =>
  `${user === undefined ? '' : `${user}@`}${host.includes(':') ? `[${host}]` : host}${port === undefined ? '' : `:${port}`}`

export const addressOf = (target: SshTarget): string => `${SCHEME}${nameOf(target)}${target.socket ?? ''}`
