import type { MemberView } from '../../../membership/index.ts'
import { FleetError, type LOG_ROUTES } from '../../../protocol/index.ts'
import type { Handlers } from '../http/index.ts'
import type { Scope } from './scope.ts'

export function logHandlers({ fleetd, members, find }: Scope): Handlers<keyof typeof LOG_ROUTES> {
  return {
    async 'GET /v1/logs/:group/:app'({ params: { group, app }, query }, update, signal) {
      const only = query.node === undefined ? undefined : find(query.node)
      if (only !== undefined && only.group !== group)
        throw new FleetError('not-found', `${only.name} is in group ${only.group}, not in ${group}`)
      const hasApp = (member: MemberView): boolean =>
        member.group === group && member.status !== 'left' && member.layers.some(({ layer }) => layer === app)
      const hosts = (): MemberView[] =>
        members()
          .members()
          .filter(member => hasApp(member) && member.id === (only?.id ?? member.id))
          .sort((a, b) => (a.name < b.name ? -1 : 1))
      if (hosts().length === 0) {
        const subject = only === undefined ? `no host of group ${group} has` : `${only.name} does not have`
        throw new FleetError('not-found', `${subject} app ${app}; see "fleetctl status"`)
      }
      const { since = null, tail = null } = query
      return fleetd.logs.stream({ layer: app, hosts, since, tail, follow: query.follow === 'true' }, update, signal)
    },
  }
}
