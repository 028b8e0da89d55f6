import type { InviteView } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { LIMITS } from '../../protocol/limits.ts'
import type { Context } from '../context.ts'
import { plural, short } from '../output/text.ts'
import { hostLabel, ignoringInviteLimits } from '../trust/invites/list.ts'
import { type Check, type Facts, type Finding, names } from './types.ts'

/** Only the operator knows which host to revoke, so these findings offer no command that would choose one. */
const LIST_HOSTS = 'fleetctl members --wide'

/** Fetches the invites. Returns nothing for a 0.1 daemon, which lacks the route. */
export const gatherInvites = (client: Context['client']): Promise<Pick<Facts, 'invites' | 'invitesError'>> =>
  client.call('GET /v1/invites').catch((error: unknown) => {
    const { code, message } = toFleetError(error)
    return code === 'not-found' ? {} : { invitesError: message }
  })

function overused({ id, once, hosts }: InviteView): Finding[] {
  const admitted = hosts.filter(({ revoked }) => !revoked)
  if (!once || admitted.length < 2) return []
  return [
    {
      severity: 'problem',
      what: `invite ${short(id)} is single-use, but ${hosts.length} hosts used it: ${names(hosts.map(hostLabel))}`,
      mend: 'The extra hosts joined through members that did not know the invite was used, for example during a partition. Find out which host is yours, which need not be the first that joined. Revoke the others with "fleetctl revoke NODE --reason ...", which is permanent. To see their addresses:',
      run: LIST_HOSTS,
    },
  ]
}

function usedAfterRevocation({ id, revocation, hosts }: InviteView): Finding[] {
  const late = hosts.filter(({ revoked, joinedAt }) => !revoked && revocation !== null && joinedAt > revocation.at)
  if (late.length === 0) return []
  return [
    {
      severity: 'warning',
      what: `${names(late.map(hostLabel))} joined with invite ${short(id)} after it was revoked`,
      mend: 'The member that accepted the invite had not received the revocation yet, or runs fleetd 0.1. Revoke each host that is not yours with "fleetctl revoke NODE --reason ...", which is permanent. To see their addresses:',
      run: LIST_HOSTS,
    },
  ]
}

function unenforced({ invites = [], members, checkup }: Facts): Finding[] {
  const old = ignoringInviteLimits(members)
  const limited = invites.filter(
    ({ once, revocation, expires }) => (once || revocation !== null) && expires > checkup.at,
  )
  if (old === undefined || limited.length === 0) return []
  return [
    {
      severity: 'warning',
      what: `fleetd 0.1 on ${old} does not enforce invite revocation or one-use limits, so any number of hosts can still join with these invites: ${names(limited.map(({ id }) => short(id)))}`,
      mend: 'Upgrade fleetd on those hosts. Until then, or until the invite expires, watch which hosts join.',
      run: 'fleetctl invites list',
    },
  ]
}

export const INVITES: Check = {
  name: 'invites',
  inspect(facts) {
    const { invites = [], invitesError, checkup } = facts
    if (invitesError !== undefined) {
      const what = `failed to list the invites: ${invitesError}`
      return [{ severity: 'warning', what, mend: "Check the daemon's log.", run: 'fleetctl invites list' }]
    }
    // Skip long-expired invites. Otherwise an operator who keeps a misused invite's hosts would be warned forever.
    const recent = invites.filter(({ expires }) => checkup.at - expires <= LIMITS.inviteHistory)
    return [...recent.flatMap(invite => [...overused(invite), ...usedAfterRevocation(invite)]), ...unenforced(facts)]
  },
  good: ({ invites }) =>
    invites === undefined
      ? 'this daemon is too old to list invites'
      : `${plural(invites.filter(({ state }) => state === 'open').length, 'open invite')}; no invite has admitted more hosts than it allows`,
}
