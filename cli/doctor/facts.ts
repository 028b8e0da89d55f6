import pLimit from 'p-limit'
import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { rebootingGroups } from '../rollouts/quorum.ts'
import { readAuthority } from '../trust/authority.ts'
import { VERSION } from '../version.ts'
import { gatherAlerts } from './alerts.ts'
import { gatherFetches } from './images.ts'
import { gatherInvites } from './invites.ts'
import { gatherSharedUsers } from './isolation.ts'
import { gatherPrivateNetwork } from './private-network.ts'
import { gatherReleases } from './release-facts.ts'
import { gatherKeptData } from './snapshots.ts'
import { gatherTargets } from './targets.ts'
import type { Facts, LedgerFact } from './types.ts'
import { gatherVoters } from './voters.ts'

/** The maximum number of ledgers read at once. It is limited because each read contacts several members. */
const MAX_CONCURRENT_LEDGER_READS = 8

/** Queries the daemon for everything that the checks need. Throws if the daemon does not answer. */
export async function gather(context: Context): Promise<Facts> {
  const { client } = context
  const info = await client.call('GET /v1/info')
  const fleetctl = VERSION
  if (info.fleet === null)
    return {
      fleetctl,
      info,
      checkup: await client.call('GET /v1/checkup'),
      members: [],
      rollouts: [],
      ledgers: [],
      promises: [],
      releases: [],
    }
  const [{ members }, { promises }, authority] = await Promise.all([
    client.call('GET /v1/members'),
    client.call('GET /v1/promises', { query: {} }),
    readAuthority(context).catch(() => undefined),
  ])
  const limit = pLimit(MAX_CONCURRENT_LEDGER_READS)
  const ledgerOf = async (group: string): Promise<LedgerFact> => {
    try {
      return { group, ledger: await client.call('GET /v1/ledger/:group', { params: { group } }) }
    } catch (error) {
      return { group, ledger: null, error: toFleetError(error).message }
    }
  }
  const groups = [...new Set(members.filter(({ status }) => status !== 'left').map(({ group }) => group))].sort()
  const voterReport = gatherVoters(client)
  // Each of these may wait for hosts that do not answer, so they run side by side.
  const [
    listed,
    checkup,
    releases,
    targets,
    voters,
    fetches,
    invites,
    sharedUsers,
    privateNetwork,
    alerts,
    ...ledgers
  ] = await Promise.all([
    client.call('GET /v1/rollouts'),
    client.call('GET /v1/checkup'),
    gatherReleases(context, members, voterReport),
    gatherTargets(client),
    voterReport,
    gatherFetches(client, members),
    gatherInvites(client),
    gatherSharedUsers(client),
    gatherPrivateNetwork(client),
    gatherAlerts(client),
    ...groups.map(group => limit(() => ledgerOf(group))),
  ])
  return {
    fleetctl,
    info,
    checkup,
    members,
    rollouts: [...listed.rollouts, ...(listed.concurrent ?? [])],
    ledgers,
    policy: authority?.policy,
    promises,
    targets,
    fetches,
    privateNetwork,
    alerts,
    ...releases,
    ...voters,
    rebooting: await rebootingGroups(context, voters.voters ?? []),
    keptData: await gatherKeptData(client, members),
    ...invites,
    ...sharedUsers,
  }
}
