import type { ALERT_ROUTES } from '../../../protocol/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'

export const alertHandlers = ({ cluster, alerts }: ServerDeps): Handlers<keyof typeof ALERT_ROUTES> => ({
  async 'GET /v1/alerts'({ query }) {
    return { alerts: alerts.list().filter(({ group }) => group === (query.group ?? group)) }
  },
  'GET /v1/notifications'(_request, signal) {
    cluster.trust.demand()
    return alerts.notifications.list(signal)
  },
  'POST /v1/notifications/:name/test'({ params }, update, signal) {
    cluster.trust.demand()
    return alerts.notifications.test(params.name, update, signal)
  },
})
