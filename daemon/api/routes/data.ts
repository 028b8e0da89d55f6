import { type DATA_ROUTES, FleetError } from '../../../protocol/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

export function dataHandlers({ cluster, host }: ServerDeps): Handlers<keyof typeof DATA_ROUTES> {
  const { list } = memberFinder(cluster)
  const known = (group: string): string => {
    if (list().some(member => member.group === group)) return group
    throw new FleetError('not-found', `no host is in group ${group}; see "fleetctl members"`)
  }
  return {
    'GET /v1/data/:group': async ({ params, query }, signal) => host.data.list(known(params.group), query.app, signal),
    'POST /v1/data/:group/:app/verify': async ({ params }, onChecked, signal) =>
      host.data.verifyCopies(known(params.group), params.app, { signal, onChecked }),
  }
}
