import {
  type Digest,
  FleetError,
  type FleetId,
  type Manifest,
  open,
  openManifest,
  type Received,
  type RouteName,
  type StatementKind,
  sha256,
} from '../../../protocol/index.ts'
import type { Deployers } from './deployer.ts'
import type { DeployerScope } from './deployer-scope.ts'
import type { Handler, Handlers } from './handlers.ts'

/** What a deployer route is built from: the unrestricted handlers, and the caller's scope. */
export interface Delegation {
  readonly all: Handlers<RouteName>
  readonly scope: DeployerScope
  readonly deployers: Deployers
}

export type DeployerRoutes = { readonly [N in RouteName]?: (delegation: Delegation) => Handler<N> }

/** Routes that name no app and no group. */
export const unscoped = (...names: readonly RouteName[]): DeployerRoutes =>
  Object.fromEntries(names.map(name => [name, ({ all }: Delegation) => all[name]]))

/** A route that is answered as usual once `check` has not thrown. The signal is the last argument of every handler. */
export function guarded<N extends RouteName>(
  name: N,
  check: (delegation: Delegation, received: Received<N>, signal: AbortSignal) => void | Promise<void>,
): DeployerRoutes {
  const handlerOf =
    (delegation: Delegation) =>
    async (received: Received<N>, ...rest: unknown[]) => {
      await check(delegation, received, rest.at(-1) as AbortSignal)
      return (delegation.all[name] as (...args: unknown[]) => unknown)(received, ...rest)
    }
  return { [name]: handlerOf }
}

/** The digest of an image of the caller's apps. Callers pass it on, because a name could move after the check. */
export async function ownImage(
  { all, scope, deployers }: Delegation,
  ref: string,
  signal: AbortSignal,
): Promise<Digest> {
  const digest = /^[0-9a-f]{64}$/.test(ref) ? (ref as Digest) : deployers.resolve(ref)
  scope.demandImage(await all['GET /v1/manifests/:digest']({ params: { digest } }, signal))
  return digest
}

/** Even unsigned, an image with another app's name would take that app's version. */
export function assertOwnRelease(scope: DeployerScope, bytes: Uint8Array): void {
  const manifest = openManifest(bytes, sha256(bytes))
  if (manifest.release === undefined)
    throw new FleetError('unauthorized', 'a deployer key may only upload releases; use "fleetctl deploy"')
  scope.demandImage(manifest)
}

/** A release can read the files that it reuses. A pushed image counts by the last part of its repository's name. */
export const assertOwnSource = (scope: DeployerScope, manifest: Manifest): void =>
  scope.demandImage({ ...manifest, name: manifest.name.split('/').at(-1)! })

/** Stops a deployer from submitting a statement signed by another key. The handler checks what the signer may do. */
export async function assertSigner<T>(
  { all, scope }: Delegation,
  kind: StatementKind<T>,
  statement: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  const { fleet } = await all['GET /v1/info']({}, signal)
  if (!open(kind, fleet as string as FleetId, statement).signers.includes(scope.key))
    throw new FleetError('unauthorized', 'a deployer key may only submit what it has signed; use the API token')
}

type Guard = <U>(update: (value: U) => Promise<void>) => (value: U) => Promise<void>

/** Runs a stream, and ends it with the error of `demand` instead of sending an update that is no longer allowed. */
export async function whileAllowed<R>(
  demand: () => void,
  signal: AbortSignal,
  stream: (guard: Guard, signal: AbortSignal) => Promise<R>,
): Promise<R> {
  demand()
  const revoked = new AbortController()
  const guard: Guard = update => async value => {
    try {
      demand()
    } catch (error) {
      return revoked.abort(error)
    }
    await update(value)
  }
  return stream(guard, AbortSignal.any([signal, revoked.signal])).finally(() => revoked.signal.throwIfAborted())
}
