// A stack has one deploy at a time, so a key for an app outside it could block it by giving a deploy its name.
import { type Deployer, FleetError, type Plan, type Release } from '../../../protocol/index.ts'
import { appState } from '../../../rollout/index.ts'
import type { ServiceLookup } from './service-owners.ts'

const stackOf = (release: Release | undefined): unknown =>
  release?.run.network === 'private' ? release.run.stack : undefined

/**
 * Throws `unauthorized` if a key for single apps makes its plan part of a deploy of a stack that the app is not in. An
 * undeploy has no settings, so the app's last release counts. Voters check a key for a stack themselves.
 */
export async function assertMayDeployStack(
  { group, layer, stack }: Plan,
  release: Release | undefined,
  grants: readonly Deployer[],
  { ledger, manifest }: Pick<ServiceLookup, 'ledger' | 'manifest'>,
  signal: AbortSignal,
): Promise<void> {
  if (stack === undefined || stackOf(release) === stack.name) return
  if (grants.some(({ ofStack }) => ofStack?.stack === stack.name)) return
  const value = ledger(group)
  const app = value && appState(value, layer)
  for (const last of [app?.target, app?.before])
    if (last != null && stackOf((await manifest(last.image, signal))?.release) === stack.name) return
  throw new FleetError(
    'unauthorized',
    `a deployer key may not deploy ${layer} as part of stack ${stack.name}, because the app is not in that stack; deploy it by itself, or use a key for the stack`,
  )
}
