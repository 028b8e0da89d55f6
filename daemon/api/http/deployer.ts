import type { IncomingMessage } from 'node:http'
import type { TLSSocket } from 'node:tls'
import {
  type Deployer,
  type Digest,
  FleetError,
  KEY_SCHEME,
  type PublicKey,
  provenKey,
} from '../../../protocol/index.ts'

/** What the API needs to know to serve clients that prove a deployer key. */
export interface Deployers {
  /** The key's grants in the current policy. Empty if it is not a deployer's key. */
  grantsOf(key: PublicKey): readonly Deployer[]
  /** The layer that a recent generation of a group is for. */
  layerOf(group: string, generation: number): string | undefined
  /** The digest that an image reference means on this host. Throws `not-found` or `conflict`. */
  resolve(reference: string): Digest
}

export const offersKey = ({ headers }: IncomingMessage): boolean =>
  headers.authorization?.toLowerCase().startsWith(`${KEY_SCHEME.toLowerCase()} `) === true

/** The deployer key that a request proves. Throws `unauthenticated`. */
export function deployerOf(request: IncomingMessage, deployers: Deployers | undefined): PublicKey {
  const key = provenKey(request.headers.authorization ?? '', request.socket as TLSSocket)
  if (key === undefined)
    throw new FleetError(
      'unauthenticated',
      'the key proof is not valid for this TLS connection; connect to the daemon directly, not through a proxy that terminates TLS',
    )
  if ((deployers?.grantsOf(key).length ?? 0) > 0) return key
  throw new FleetError(
    'unauthenticated',
    `this address asks for a token or a deployer key, and key ${key.slice(0, 12)} is not a deployer of this fleet; give --api-token-file FILE, or have an operator add the key with "fleetctl policy edit --add-deployer"`,
  )
}
