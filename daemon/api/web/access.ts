import type { Socket } from 'node:net'
import { createPeerUsers } from './peer-user.ts'

/** Who has full access to the web page: users who can open the API socket (`owner`), or all local users (`all`). */
export type WebAccess = 'owner' | 'all'

const peerUser = createPeerUsers()
const peers = new WeakMap<Socket, Promise<number | undefined>>()

const OPEN_TO_ALL =
  'set "webAccess: all" in the configuration of fleetd to show this information to every local user and app'

/** Returns a message that explains why a connection's access is restricted, or undefined if it has full access. */
export async function restrictionOf(socket: Socket, access: WebAccess): Promise<string | undefined> {
  if (access === 'all') return undefined
  if (!peers.has(socket)) peers.set(socket, peerUser(socket))
  const uid = await peers.get(socket)
  const own = process.geteuid?.()
  // Allow the same users as the API socket (mode 0600) does: root and the daemon's own user.
  if (uid !== undefined && (uid === 0 || uid === own)) return undefined
  const owners = own === 0 ? 'root' : `root and to its own user (uid ${own})`
  const rule = `fleetd shows app output, run settings, failure details, events and audit logs only to ${owners}`
  return uid === undefined
    ? `${rule}, and cannot tell which user opened this connection; use fleetctl, or ${OPEN_TO_ALL}`
    : `${rule}, and this connection is from uid ${uid}; use "sudo fleetctl", open the SSH tunnel as root, or ${OPEN_TO_ALL}`
}
