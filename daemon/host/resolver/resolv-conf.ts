// Reads and changes the text of /etc/resolv.conf.
import { isIP } from 'node:net'
import { LOOPBACK_ADDRESS, RESOLVER_ADDRESS } from './address.ts'

const NOTE = '# fleetd-resolver keeps the next line first. To stop that: /usr/share/fleetd/set-resolver off'
const ENTRY = `nameserver ${RESOLVER_ADDRESS}`
const REPLACED = '# fleetd-resolver replaced: '
/** systemd-resolved's own listeners. */
const STUBS = ['127.0.0.53', '127.0.0.54']

/** The other name servers. If there is none, the C library asks this host. */
export function nameServersIn(text: string): string[] {
  const listed = [...text.matchAll(/^nameserver[ \t]+([^\s#;]+)/gm)].map(([, host]) => host!)
  const others = listed.filter(host => isIP(host) !== 0 && host !== RESOLVER_ADDRESS && host !== LOOPBACK_ADDRESS)
  return others.length > 0 ? others : ['127.0.0.1']
}

/** Puts the resolver before the other servers, which take over if it is down. For systemd-resolved, see resolved.ts. */
export function withResolver(text: string): string {
  const original = withoutResolver(text)
  if (nameServersIn(original).some(host => STUBS.includes(host))) return original
  // With `rotate`, glibc would send some queries for fleet names to the other servers.
  const inOrder = original.replace(
    /^options.*[ \t]rotate\b.*$/gm,
    line => `${REPLACED}${line}\n${line.replace(/[ \t]+rotate\b/g, '')}`,
  )
  return `${NOTE}\n${ENTRY}\n${inOrder}`
}

/** Also removes the entry without its note, as a program leaves it that rewrites the file from its servers. */
export const withoutResolver = (text: string): string =>
  text
    .replace(new RegExp(`^${REPLACED}(.*)\noptions.*$`, 'gm'), '$1')
    .split('\n')
    .filter(line => line !== NOTE && line !== ENTRY)
    .join('\n')
