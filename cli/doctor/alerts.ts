import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plural } from '../output/text.ts'
import { type Check, checkFailed, type Facts, type Finding } from './types.ts'

/** Never throws, and returns nothing if an older daemon lacks the routes. */
export const gatherAlerts = (client: Context['client']): Promise<Facts['alerts']> =>
  Promise.all([client.call('GET /v1/alerts', { query: {} }), client.call('GET /v1/notifications')]).then(
    ([{ alerts }, { targets }]) => ({ open: alerts, targets }),
    (error: unknown) => {
      const { code, message } = toFleetError(error)
      return code === 'not-found' ? undefined : { error: message }
    },
  )

/** Other checks find the trouble behind all alerts themselves, except that of other hosts' disks. */
export const ALERTS: Check = {
  name: 'alerts',
  needsNetwork: true,
  inspect({ alerts }) {
    if (alerts === undefined) return []
    if ('error' in alerts) return [checkFailed(`the alerts could not be checked: ${alerts.error}`)]
    const disks = alerts.open
      .filter(({ kind }) => kind === 'disk')
      .map(
        ({ summary, cause, hosts: [on] }): Finding => ({
          severity: 'warning',
          what: `${summary}: ${cause}`,
          mend: 'Free space on that disk.',
          ...(on && { on }),
          run: 'fleetctl top',
        }),
      )
    const targets = alerts.targets
      .filter(({ problem }) => problem !== null)
      .map(
        ({ name, problem }): Finding => ({
          severity: 'problem',
          what: `notification target ${name} is not in order: ${problem}`,
          mend: `Fix the cause, or replace the target with "fleetctl notify add --name ${name}".`,
          run: `fleetctl notify test ${name}`,
        }),
      )
    return [...targets, ...disks]
  },
  good({ alerts }) {
    if (alerts === undefined || 'error' in alerts) return { skipped: 'this fleetd is too old to send alerts' }
    const { open, targets } = alerts
    const sent =
      targets.length === 0 ? 'to send them, run "fleetctl notify add"' : `sent to ${plural(targets.length, 'target')}`
    return `${open.length === 0 ? 'none' : open.length} open; ${sent}`
  },
}
