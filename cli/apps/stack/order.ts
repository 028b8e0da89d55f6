// The order in which a command that reads no Compose file changes a stack's apps.
import type { AppView } from '../../../protocol/index.ts'
import { type Awaited, awaitedAmong } from './steps.ts'

const KINDS = ['started', 'healthy'] as const

/** Returns the apps that an app waited for in the deploy that last changed it. With `isReversed`, those that waited for it. */
export function neighboursOf(app: AppView, apps: readonly AppView[], isReversed: boolean): Awaited {
  const until = (a: AppView, b: AppView) =>
    KINDS.findLast(kind => a.stack?.lastChange?.after[kind].includes(b.stack?.lastChange?.generation ?? 0))
  return new Map(
    apps.flatMap(other => {
      const kind = isReversed ? until(other, app) : until(app, other)
      return kind === undefined ? [] : [[other.app, kind] as const]
    }),
  )
}

export function dependenciesOf(app: AppView, apps: readonly AppView[]): Awaited {
  const dependsOn = app.stack?.dependsOn
  if (dependsOn === undefined) return neighboursOf(app, apps, false)
  return new Map(KINDS.flatMap(kind => dependsOn[kind].map(other => [other, kind] as const)))
}

/**
 * Returns a function that says which of the `changing` apps one must wait for: its dependencies on the way up, and its
 * dependants on the way down.
 */
export function orderOf(
  apps: readonly AppView[],
  changing: readonly string[],
  direction: 'up' | 'down',
): (app: string) => Awaited {
  const up = new Map(apps.map(app => [app.app, dependenciesOf(app, apps)]))
  const dependantsOf = (app: string): Awaited =>
    new Map([...up].flatMap(([other, awaited]) => (awaited.has(app) ? [[other, 'healthy'] as const] : [])))
  const graph = direction === 'up' ? up : new Map(apps.map(({ app }) => [app, dependantsOf(app)]))
  return app => awaitedAmong(graph, new Set(changing), app)
}
