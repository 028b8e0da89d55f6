import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plural } from '../output/text.ts'
import { type Check, checkFailed, type Facts, type Finding, names } from './types.ts'

/** Never throws, and returns nothing if an older daemon lacks the route. */
export const gatherPrivateNetwork = (client: Context['client']): Promise<Facts['privateNetwork']> =>
  client.call('GET /v1/private-network').catch((error: unknown) => {
    const { code, message } = toFleetError(error)
    return code === 'not-found' ? undefined : { error: message }
  })

export const PRIVATE_NETWORK: Check = {
  name: 'private-network',
  inspect({ privateNetwork }) {
    if (privateNetwork === undefined) return []
    if ('error' in privateNetwork)
      return [checkFailed(`the private network could not be checked: ${privateNetwork.error}`)]
    return privateNetwork.hosts.flatMap(({ name, warnings }) =>
      (warnings ?? []).map(
        (warning): Finding => ({
          severity: 'problem',
          what: `${name}: ${warning}`,
          mend: "Check the host's log for when the problem started. It clears automatically once the cause is fixed.",
          on: name,
          run: 'journalctl -u fleetd',
        }),
      ),
    )
  },
  good({ privateNetwork }) {
    if (privateNetwork === undefined || 'error' in privateNetwork)
      return { skipped: 'this fleetd is too old to check it' }
    const { hosts } = privateNetwork
    const silent = hosts.filter(({ warnings }) => warnings === null).map(({ name }) => name)
    if (silent.length > 0) return { skipped: `no answer from ${names(silent)}` }
    return hosts.length === 0 ? 'no app uses it' : `${plural(hosts.length, 'host')} checked, no fault found`
  },
}
