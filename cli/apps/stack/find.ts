// Commands take the name of an app or of a stack. An app comes first, unless --stack is given.
import pLimit from 'p-limit'
import type { AppView } from '../../../protocol/api/index.ts'
import { FleetError, toFleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'
import { readApps } from '../group.ts'

export interface NameFlags {
  readonly group?: string | undefined
  readonly stack?: true | undefined
}

export interface Stack {
  readonly name: string
  readonly group: string
  readonly apps: readonly AppView[]
}

type Listing = Awaited<ReturnType<typeof readApps>>
const NOTHING: Listing = { apps: [], unknown: [] }

const hasCode = (error: unknown, code: FleetError['code']): boolean => toFleetError(error).code === code

/** Lists the apps of a stack. A daemon that does not know stacks rejects the query, and has none to list. */
export const readStack = (
  context: Context,
  stack: string,
  group: string | undefined,
  undeployed = false,
): Promise<Listing> =>
  readApps(context, { stack, group, undeployed: undeployed ? 'true' : undefined }).catch((error: unknown) => {
    if (!hasCode(error, 'bad-input')) throw error
    return NOTHING
  })

/** Lists the app of this name in each group, or else the apps of the stack. Without a name, lists every app. */
export async function readNamed(
  context: Context,
  name: string | undefined,
  { group, stack }: NameFlags,
  undeployed = false,
): Promise<Listing & { readonly isStack: boolean }> {
  if (name === undefined) return { ...(await readApps(context, { group })), isStack: false }
  // A deployer key for a stack may not ask for an app of the stack's name.
  let refusal: unknown
  const own = stack
    ? NOTHING
    : await readApps(context, { app: name, group }).catch((error: unknown) => {
        if (!hasCode(error, 'unauthorized')) throw error
        refusal = error
        return NOTHING
      })
  if (own.apps.length > 0) return { ...own, isStack: false }
  const listed = await readStack(context, name, group, undeployed).catch(error => Promise.reject(refusal ?? error))
  if (listed.apps.length > 0) return { ...listed, isStack: true }
  if (stack) throw new FleetError('not-found', `there is no stack ${name}; see "fleetctl status"`)
  if (refusal !== undefined) throw refusal
  return { ...own, isStack: false }
}

/** Returns the stack that a command names, or undefined if it names an app or nothing. */
export async function findStack(
  context: Context,
  name: string,
  flags: NameFlags,
  undeployed = false,
): Promise<Stack | undefined> {
  const { apps, isStack } = await readNamed(context, name, flags, undeployed)
  if (!isStack) return undefined
  const groups = [...new Set(apps.map(({ group }) => group))]
  if (groups.length > 1)
    throw new FleetError('bad-input', `stack ${name} is in groups ${groups.join(', ')}; choose one with --group`)
  return { name, group: groups[0]!, apps }
}

/** Returns the name by which its stack knows an app. */
export const serviceOf = (stack: string, app: string): string => app.slice(stack.length + 1)

/** How many of a stack's apps are looked up at once. */
const CONCURRENCY = 4

/** Maps over a stack's apps, a few at a time. After a failure no more are begun. */
export function mapApps<T, R>(apps: readonly T[], lookUp: (app: T, at: number) => Promise<R>): Promise<R[]> {
  const limit = pLimit(CONCURRENCY)
  return Promise.all(apps.map((app, at) => limit(lookUp, app, at))).finally(limit.clearQueue)
}
