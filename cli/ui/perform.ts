// Carries out an action of the page with the code of the command that has its name.
import { type ActionRequest, revisionOf, wavesOverIn } from '../../protocol/api/page-actions.ts'
import { type Call, FleetError, type Result } from '../../protocol/index.ts'
import { readApps } from '../apps/group.ts'
import { restart, rollback, scale, start, stop } from '../apps/index.ts'
import type { ApiClient } from '../connection/client.ts'
import type { Context } from '../context.ts'
import { readRollout } from '../rollouts/find.ts'
import { oneLine } from '../rollouts/follow.ts'
import { giveOrder } from '../rollouts/order.ts'
import { lendKey } from '../trust/keys/store.ts'

export interface AppRef {
  readonly group: string
  readonly app: string
}

const changedError = (app: string): FleetError =>
  new FleetError('conflict', `${app} has changed since the page showed it, so nothing was done; look at it again`)

/** Returns the command's exit code. Throws `conflict` if the app is no longer as the user saw it. */
export function perform(given: Context, { group, app }: AppRef, { action, seen }: ActionRequest): Promise<number> {
  const context = { ...given, client: expecting(given.client, app, seen) }
  lendKey(given, context)
  switch (action.verb) {
    case 'restart':
    case 'stop':
    case 'start':
      return { restart, stop, start }[action.verb](context, app, { group })
    case 'rollback':
      return rollback(context, app, { group, ...(action.to !== undefined && { to: action.to }) })
    case 'scale':
      return scale(context, app, `${action.replicas}`, { group })
    case 'promote':
      return promote(context, { group, app }, action.wavesOver)
  }
}

/** Checks the app each time that a command reads it before submitting, since the command signs what follows from that. */
function expecting(client: ApiClient, app: string, seen: string): ApiClient {
  let hasSubmitted = false
  const call: ApiClient['call'] = async (name, ...input) => {
    hasSubmitted ||= name === 'POST /v1/rollouts' || name === 'POST /v1/orders'
    const result = await client.call(name, ...input)
    if (name !== 'GET /v1/apps' || hasSubmitted || (input[0] as Call<'GET /v1/apps'>).query?.app !== app) return result
    const [found] = (result as Result<'GET /v1/apps'>).apps
    if (found === undefined || revisionOf(found) !== seen) throw changedError(app)
    return result
  }
  return { ...client, call }
}

async function promote(context: Context, ref: AppRef, wavesOver: number): Promise<number> {
  const { apps } = await readApps(context, ref)
  const status = await readRollout(context, ref)
  const { generation } = status
  if (generation !== apps[0]?.rollout?.generation || wavesOverIn(status) !== wavesOver) throw changedError(ref.app)
  context.say(oneLine(await giveOrder(context, { group: ref.group, generation, verb: 'promote', reason: '' })))
  return 0
}
