import type { Socket } from 'node:net'
import { createPeerUsers } from './peer-user.ts'

/** Who sees everything: the users who can open the API socket, or all. */
export type WebAccess = 'owner' | 'all'

const peerUser = createPeerUsers()
const peers = new WeakMap<Socket, Promise<number | undefined>>()

const OPEN_TO_ALL = 'set "webAccess: all" in the configuration of fleetd to show them to every local user and app'

/** Why a connection gets only the public view, and what to do about it. Undefined if it may see everything. */
export async function restrictionOf(socket: Socket, access: WebAccess): Promise<string | undefined> {
  if (access === 'all') return undefined
  if (!peers.has(socket)) peers.set(socket, peerUser(socket))
  const uid = await peers.get(socket)
  const own = process.geteuid?.()
  // The API socket belongs to the daemon's user, and has mode 0600.
  if (uid !== undefined && (uid === 0 || uid === own)) return undefined
  const owners = own === 0 ? 'root' : `root and to its own user (uid ${own})`
  const rule = `fleetd shows app output, run settings, failure details, events and audit logs only to ${owners}`
  return uid === undefined
    ? `${rule}, and cannot tell which user opened this connection; use fleetctl, or ${OPEN_TO_ALL}`
    : `${rule}, and this connection is from uid ${uid}; use "sudo fleetctl", open the SSH tunnel as root, or ${OPEN_TO_ALL}`
}
