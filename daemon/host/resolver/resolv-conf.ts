// Reads and changes the text of /etc/resolv.conf.
import { isIP } from 'node:net'
import { LOOPBACK_ADDRESS, RESOLVER_ADDRESS } from './address.ts'

const NOTE = '# fleetd-resolver keeps this name server at the top. To disable it: /usr/share/fleetd/set-resolver off'
const PADDING_NOTE =
  '# It pads the lines of the other name servers with spaces, so that musl programs ask only this one.'
const ENTRY = `nameserver ${RESOLVER_ADDRESS}`
const REPLACED = '# fleetd-resolver replaced: '
/**
 * Hides a name server from musl, which skips lines of this length. musl asks all servers at once, and would believe
 * another's NXDOMAIN for a fleet name. Other C libraries ask in order, and keep the server as a fallback.
 */
const PADDING = ' '.repeat(256)
/** The comments at the top. They must stay there: openresolv refuses to update a file whose first line is not its own. */
const HEADER = /^(?:[#;][^\n]*\n)*/
/** systemd-resolved's own listeners. */
const STUBS = ['127.0.0.53', '127.0.0.54']

/** Lists the name servers in resolv.conf other than fleetd's resolver. Defaults to 127.0.0.1, as the C library does. */
export function nameServersIn(text: string): string[] {
  const listed = [...text.matchAll(/^nameserver[ \t]+([^\s#;]+)/gm)].map(([, host]) => host!)
  const others = listed.filter(host => isIP(host) !== 0 && host !== RESOLVER_ADDRESS && host !== LOOPBACK_ADDRESS)
  return others.length > 0 ? others : ['127.0.0.1']
}

/**
 * Lists fleetd's resolver as the first name server. The other servers remain as fallbacks. For systemd-resolved, see
 * resolved.ts.
 */
export function withResolver(text: string): string {
  const original = withoutResolver(text)
  if (nameServersIn(original).some(host => STUBS.includes(host))) return original
  const [header] = HEADER.exec(original)!
  // Remove the `rotate` option, with which glibc would send some queries for fleet names to the other servers.
  const inOrder = original
    .slice(header.length)
    .replace(/^options.*[ \t]rotate\b.*$/gm, line => `${REPLACED}${line}\n${line.replace(/[ \t]+rotate\b/g, '')}`)
  const padded = inOrder.replace(/^nameserver[ \t].*/gm, `$&${PADDING}`)
  return `${header}${NOTE}\n${PADDING_NOTE}\n${ENTRY}\n${padded}`
}

/** Undoes `withResolver`. Removes the nameserver line even if another program has dropped the comment above it. */
export const withoutResolver = (text: string): string =>
  text
    .replace(new RegExp(`^${REPLACED}(.*)\noptions.*$`, 'gm'), '$1')
    .replace(new RegExp(`^(nameserver[ \t].*)${PADDING}$`, 'gm'), '$1')
    .split('\n')
    .filter(line => ![NOTE, PADDING_NOTE, ENTRY].includes(line))
    .join('\n')
