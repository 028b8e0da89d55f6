// Finds out whose the names are that begin with a stack's name. Images have one namespace, so every group counts.
import { type Digest, isUndeployment, type NamedApp } from '../../../protocol/index.ts'
import { type App, appsOf } from '../../../rollout/index.ts'
import type { ServiceLookup } from './service-owners.ts'
import { stackOf } from './stack-owners.ts'

/** The releases that an app runs or is about to, or else its last one, whose data may still be there. */
function releasesOf({ target, history }: App): Digest[] {
  const deployed = history.filter(({ version }) => !isUndeployment(version)).map(({ image }) => image)
  const undeployments = history.filter(({ version }) => isUndeployment(version)).map(({ image }) => image)
  const current = target === null || undeployments.includes(target.image) ? [] : [target.image]
  return [...new Set([...current, ...deployed.slice(-1)])]
}

/** Lists the apps and layers called STACK or STACK-…. One whose release cannot be found counts as in no stack. */
export async function appsNamedAfter(
  stack: string,
  { members, ledger, manifest }: ServiceLookup,
  signal: AbortSignal,
): Promise<NamedApp[]> {
  const isNamedAfter = ({ layer }: { readonly layer: string }): boolean =>
    layer === stack || layer.startsWith(`${stack}-`)
  const images = new Map<string, Set<Digest | null>>()
  const add = (app: string, found: readonly (Digest | null)[]): void =>
    void images.set(app, new Set([...(images.get(app) ?? []), ...found]))
  for (const group of new Set(members().map(member => member.group))) {
    const value = ledger(group)
    const apps = (value === undefined ? [] : appsOf(value)).filter(isNamedAfter)
    for (const app of apps) add(app.layer, releasesOf(app).length === 0 ? [null] : releasesOf(app))
    for (const member of members().filter(each => each.group === group && each.status !== 'left'))
      for (const { layer, digest } of member.layers.filter(isNamedAfter))
        if (!apps.some(app => app.layer === layer)) add(layer, [digest])
  }
  const found = [...images].flatMap(([app, digests]) =>
    [...digests].map(async image => {
      const release = image === null ? undefined : (await manifest(image, signal))?.release
      return { app, stack: stackOf(app, release) ?? null }
    }),
  )
  return Promise.all(found)
}
