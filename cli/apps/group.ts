import type { AppView, Call, Result } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'

/** Fetches the list of apps. Throws `refused` if the daemon is too old to support apps and so lacks the API route. */
export const readApps = ({ client }: Context, query: Call<'GET /v1/apps'>['query']): Promise<Result<'GET /v1/apps'>> =>
  client.call('GET /v1/apps', { query }).catch((error: unknown) => {
    if (!(error instanceof FleetError) || error.code !== 'not-found') throw error
    throw new FleetError('refused', `the daemon at ${client.address} is too old for this command; upgrade it`)
  })

/**
 * Finds an app, in `group` if given, or returns undefined. If the app runs in several groups, uses the group named in
 * ./deploy.yaml, and throws `bad-input` if that file names none of them.
 */
export async function findApp(
  context: Context,
  app: string,
  group: string | undefined,
  undeployed = false,
): Promise<AppView | undefined> {
  const { apps, unknown } = await readApps(context, { app, group, undeployed: undeployed ? 'true' : undefined })
  if (apps.length === 0 && unknown.length > 0)
    throw new FleetError('no-quorum', `cannot read the ledger of group ${unknown.join(', ')}; see "fleetctl doctor"`)
  if (apps.length <= 1) return apps[0]
  const named = await (await import('./file/file.ts')).deployFileGroup(app)
  const found = apps.find(each => each.group === named)
  if (found !== undefined) return found
  throw new FleetError(
    'bad-input',
    `${app} runs in groups ${apps.map(each => each.group).join(', ')}; choose one with --group`,
  )
}

/** Explains that `group` has no hosts. Returns undefined if it has some, or if the members cannot be listed. */
export async function noHostsNote({ client }: Context, group: string | undefined): Promise<string | undefined> {
  if (group === undefined) return undefined
  const listed = await client.call('GET /v1/members').catch(() => undefined)
  if (listed === undefined || listed.members.some(each => each.group === group && each.status !== 'left'))
    return undefined
  return `group ${group} has no hosts, so its apps are not listed; add one with "fleetctl invite --group ${group}"`
}

/** Like `findApp`, but throws `not-found` with a list of the deployed apps if the app does not exist. */
export async function requireApp(context: Context, app: string, group: string | undefined): Promise<AppView> {
  const found = await findApp(context, app, group)
  if (found !== undefined) return found
  const noHosts = await noHostsNote(context, group)
  if (noHosts !== undefined) throw new FleetError('not-found', `cannot find app ${app}: ${noHosts}`)
  const { apps } = await context.client.call('GET /v1/apps', { query: {} }).catch(() => ({ apps: [] }))
  const others = apps.map(each => (each.app === app ? `${app} in group ${each.group}` : each.app))
  throw new FleetError(
    'not-found',
    `there is no app ${app}${group === undefined ? '' : ` in group ${group}`}; ${others.length === 0 ? 'nothing is deployed' : `deployed apps: ${[...new Set(others)].join(', ')}`}`,
  )
}

export const groupOfApp = async (context: Context, app: string, given: string | undefined): Promise<string> =>
  (await requireApp(context, app, given)).group

/**
 * Returns the release that the app's next plan will replace. A locally coordinated rollout that is still waiting for
 * devices is treated as complete, because the ledger completes such a rollout when the next plan starts.
 */
export const settledTarget = (app: AppView): AppView['target'] => (endsByItself(app) ? app.rollout!.image : app.target)

/** Whether the app's rollout is locally coordinated and still running, so that the next plan need not wait for it. */
export const endsByItself = ({ rollout }: AppView): boolean =>
  rollout?.local === true && ['rolling', 'soaking'].includes(rollout.phase)
