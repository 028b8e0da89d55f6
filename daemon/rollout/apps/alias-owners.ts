// An alias takes a name from every app of the stack, even a name on the internet. So a key for one app may not add one.
import { FleetError, settings } from '../../../protocol/index.ts'
import { appsOf } from '../../../rollout/index.ts'
import type { ServiceLookup } from './service-owners.ts'
import type { AppPlace, Delegate } from './user-choice.ts'

/** A workload or a release, whose run settings are unparsed. */
interface Named {
  readonly run: { readonly stack?: unknown; readonly aliases?: unknown }
}

const aliasesOf = (named: Named | undefined): string[] =>
  (settings.networkFields.aliases.safeParse(named?.run.aliases).data ?? []).map(alias => alias.toLowerCase())

/** Throws `unauthorized` if a deployer's release adds an alias to a stack that has an app which the key does not cover. */
export async function assertMayAddAliases(
  next: Named,
  current: Named | undefined,
  deployer: Delegate,
  { layer, group }: AppPlace,
  { ledger, manifest }: Pick<ServiceLookup, 'ledger' | 'manifest'>,
  signal: AbortSignal,
): Promise<void> {
  const stack = next.run.stack ?? layer
  if (deployer.grants.some(({ ofStack }) => ofStack?.stack === stack)) return
  const keptFrom = (earlier: Named | undefined): string[] =>
    (earlier?.run.stack ?? layer) === stack ? aliasesOf(earlier) : []
  const added = aliasesOf(next).filter(alias => !keptFrom(current).includes(alias))
  if (added.length === 0) return
  const value = ledger(group)
  if (value === undefined)
    throw new FleetError(
      'unavailable',
      `cannot check whether a deployer key may add an alias to ${layer}, because the ledger of group ${group} is not known yet; try again when its voters answer`,
    )
  const apps = appsOf(value).filter(app => app.layer === stack || app.layer.startsWith(`${stack}-`))
  const other = apps.find(app => app.layer !== layer && !deployer.deploys(app.layer))
  if (other === undefined) return
  // The target is an operator's release, or passed this check when its plan was submitted.
  const target = apps.find(app => app.layer === layer)?.target
  const granted = target == null ? [] : keptFrom((await manifest(target.image, signal))?.release)
  const alias = added.find(each => !granted.includes(each))
  if (alias !== undefined)
    throw new FleetError(
      'unauthorized',
      `a deployer key may not add the alias ${alias} to ${layer}, because ${other.layer} would then reach it by that name; have an operator deploy the first release that has it`,
    )
}
