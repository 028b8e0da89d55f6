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

/** The inputs of a deployer route's handler: the unrestricted handlers, and the caller's scope. */
export interface Delegation {
  readonly all: Handlers<RouteName>
  readonly scope: DeployerScope
  readonly deployers: Deployers
}

export type DeployerRoutes = {
  readonly [N in RouteName]?: (delegation: Delegation, ...args: Parameters<Handler<N>>) => ReturnType<Handler<N>>
}

const forward = ({ all }: Delegation, name: RouteName, args: readonly unknown[]): unknown =>
  (all[name] as (...args: unknown[]) => unknown)(...args)

/** Opens routes to every deployer key without a check. Use it for routes that involve no app or group. */
export const unscoped = (...names: readonly RouteName[]): DeployerRoutes =>
  Object.fromEntries(
    names.map(name => [name, (delegation: Delegation, ...args: unknown[]) => forward(delegation, name, args)]),
  )

/**
 * Wraps a route's handler so that `check` runs first and can refuse the request by throwing. `check` receives the
 * request's abort signal, which is the handler's last argument.
 */
export function guarded<N extends RouteName>(
  name: N,
  check: (delegation: Delegation, received: Received<N>, signal: AbortSignal) => void | Promise<void>,
): DeployerRoutes {
  const handler = async (delegation: Delegation, received: Received<N>, ...rest: unknown[]) => {
    await check(delegation, received, rest.at(-1) as AbortSignal)
    return forward(delegation, name, [received, ...rest])
  }
  return { [name]: handler }
}

/**
 * Resolves `ref` to a digest, and throws unless the image belongs to one of the deployer's apps. Callers must use the
 * returned digest, because `ref` could point to another image after the check.
 */
export async function ownImage(
  { all, scope, deployers }: Delegation,
  ref: string,
  signal: AbortSignal,
): Promise<Digest> {
  const digest = /^[0-9a-f]{64}$/.test(ref) ? (ref as Digest) : deployers.resolve(ref)
  scope.demandImage(await all['GET /v1/manifests/:digest']({ params: { digest } }, signal))
  return digest
}

/**
 * Throws unless the manifest is a release of one of the deployer's apps. Otherwise a deployer could occupy another
 * app's `name:version`, even with an upload that is never signed.
 */
export function assertOwnRelease(scope: DeployerScope, bytes: Uint8Array): void {
  const manifest = openManifest(bytes, sha256(bytes))
  if (manifest.release === undefined)
    throw new FleetError('unauthorized', 'a deployer key may only upload releases; use "fleetctl deploy"')
  scope.demandImage(manifest)
}

/**
 * Throws unless the image on which a release is based belongs to one of the deployer's apps, because the release's
 * program can read that image's files. For a registry image, the app is the last segment of the repository name.
 */
export const assertOwnSource = (scope: DeployerScope, manifest: Manifest): void =>
  scope.demandImage({ ...manifest, name: manifest.name.split('/').at(-1)! })

/**
 * Stops a deployer from submitting a statement signed by another key. The signer's permissions are checked later, by
 * the route's handler.
 */
export async function assertSigner<T>(
  { all, scope }: Delegation,
  kind: StatementKind<T>,
  statement: Uint8Array,
  signal: AbortSignal,
): Promise<void> {
  const { fleet } = await all['GET /v1/info']({}, signal)
  if (!open(kind, fleet as string as FleetId, statement).signers.includes(scope.key))
    throw new FleetError(
      'unauthorized',
      'a deployer key may only submit changes that it has signed itself; to submit others, use the API token',
    )
}

type Guard = <U>(update: (value: U) => Promise<void>) => (value: U) => Promise<void>

/** Runs a stream, and calls the access check `demand` before each update. An error from `demand` ends the stream. */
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
