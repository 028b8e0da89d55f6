// Works out what `stop` and `start` roll out for one app.
import { type AppView, capabilitiesOfMembers, FleetError, isStop, stoppedIn } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { Signer } from '../../trust/signer.ts'
import { listed, warn } from '../deploy/preflight.ts'
import { endsByItself } from '../group.ts'
import { warnOfOldSecrets } from '../secrets/outdated.ts'
import { originalOf, publishDerived, stoppedRelease, withoutStop } from './derive.ts'
import { requireRelease, type Switch } from './switch.ts'

/** Whether all hosts follow the app's target. After an abort, some keep the image of that rollout. */
const isSettled = (app: AppView): boolean =>
  app.rollout === null || app.rollout.phase === 'rolled-back' || endsByItself(app)

/** Returns undefined if the app is stopped already. */
export async function prepareStop(context: Context, signer: Signer, app: AppView): Promise<Switch | undefined> {
  const base = await requireRelease(context, app, 'stop')
  if (stoppedIn(base) !== undefined) return isSettled(app) ? undefined : { action: 'stop', app, manifest: base }
  if (app.isIngress) warn(context, `this stops every domain of group ${app.group}, until you start ${app.app}`)
  const manifest = await publishDerived(context, signer, { base, derived: stoppedRelease(base), group: app.group })
  return { action: 'stop', app, manifest }
}

/** Returns undefined if the app is not stopped. */
export async function prepareStart(context: Context, signer: Signer, app: AppView): Promise<Switch | undefined> {
  const base = await requireRelease(context, app, 'start')
  if (stoppedIn(base) === undefined)
    return isSettled(app) || !isStop(app.rollout!.image.version) ? undefined : { action: 'start', app, manifest: base }
  await warnOfOldSecrets(context, app, base)
  const manifest =
    (await originalOf(context, base)) ??
    (await publishDerived(context, signer, { base, derived: withoutStop(base), group: app.group }))
  return { action: 'start', app, manifest }
}

/** Throws `refused` if the daemon or a host of the group is too old. An older voter would fail a stopped app over. */
export async function assertGroupStopsApps({ client }: Context, group: string, what: string): Promise<void> {
  const [{ id: daemon }, { members }] = await Promise.all([client.call('GET /v1/info'), client.call('GET /v1/members')])
  const involved = members.filter(member => member.group === group || member.id === daemon)
  const old = capabilitiesOfMembers(involved).lacking('stopsApps')
  if (old.length > 0)
    throw new FleetError(
      'refused',
      `cannot ${what}: fleetd on ${listed(old.map(({ name }) => name))} is too old for stopped apps; see "fleetctl upgrade"`,
    )
}
