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

/** The lookups that the API needs for clients that authenticate with a deployer key. */
export interface Deployers {
  /** The key's grants in the current policy. Empty if it is not a deployer's key. */
  grantsOf(key: PublicKey): readonly Deployer[]
  /** Returns the layer that a group's rollout updates. Only recent generations are known. */
  layerOf(group: string, generation: number): string | undefined
  /** Resolves an image reference to a digest on this host. Throws `not-found` or `conflict`. */
  resolve(reference: string): Digest
}

export const offersKey = ({ headers }: IncomingMessage): boolean =>
  headers.authorization?.toLowerCase().startsWith(`${KEY_SCHEME.toLowerCase()} `) === true

/**
 * Returns the deployer key that the request proves it holds. Throws `unauthenticated` if the proof is invalid or the
 * key is not a deployer's.
 */
export function deployerOf(request: IncomingMessage, deployers: Deployers | undefined): PublicKey {
  const key = provenKey(request.headers.authorization ?? '', request.socket as TLSSocket)
  if (key === undefined)
    throw new FleetError(
      'unauthenticated',
      'the signature of the deployer key is not valid for this TLS connection; connect to the daemon directly, not through a proxy that terminates TLS',
    )
  if ((deployers?.grantsOf(key).length ?? 0) > 0) return key
  throw new FleetError(
    'unauthenticated',
    `this API address requires a token or a deployer key, but key ${key.slice(0, 12)} is not a deployer of this fleet; give --api-token-file FILE, or have an operator add the key with "fleetctl policy edit --add-deployer"`,
  )
}
