import type { MemberSnapshot } from '../../../membership/index.ts'
import { FleetError, type LOG_ROUTES } from '../../../protocol/index.ts'
import type { ClusterDeps, HostDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

interface Deps {
  readonly cluster: Pick<ClusterDeps, 'trust' | 'members'>
  readonly host: Pick<HostDeps, 'logs'>
}

export function logHandlers({ cluster, host }: Deps): Handlers<keyof typeof LOG_ROUTES> {
  const { members, find } = memberFinder(cluster)
  return {
    async 'GET /v1/logs/:group/:app'({ params: { group, app }, query }, update, signal) {
      const only = query.node === undefined ? undefined : find(query.node)
      if (only !== undefined && only.group !== group)
        throw new FleetError('not-found', `${only.name} is in group ${only.group}, not in ${group}`)
      const candidates = (): MemberSnapshot[] =>
        members()
          .members()
          .filter(member => member.group === group && member.status !== 'left' && member.id === (only?.id ?? member.id))
      const hasApp = ({ layers }: MemberSnapshot): boolean => layers.some(({ layer }) => layer === app)
      const alive = candidates().flatMap(({ id, status }) => (status === 'alive' ? [id] : []))
      const stoppedOn = new Set(candidates().some(hasApp) ? [] : await host.logs.search(app, alive, signal))
      const hosts = (): MemberSnapshot[] =>
        candidates()
          .filter(member => hasApp(member) || stoppedOn.has(member.id))
          .sort((a, b) => (a.name < b.name ? -1 : 1))
      if (hosts().length === 0) {
        const subject = only === undefined ? `no host of group ${group} has` : `${only.name} does not have`
        throw new FleetError('not-found', `${subject} app ${app}; see "fleetctl status"`)
      }
      const { since = null, tail = null } = query
      return host.logs.stream({ layer: app, hosts, since, tail, follow: query.follow === 'true' }, update, signal)
    },
  }
}
