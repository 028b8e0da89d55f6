import { ageText, copiesText, describeSnapshots } from '../../protocol/api/snapshot-status.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import type { Context } from '../context.ts'
import { plural } from '../output/text.ts'
import type { Check, Facts } from './types.ts'

const statusesIn = ({ members }: Pick<Facts, 'members'>) =>
  members
    .filter(member => member.status !== 'left')
    .flatMap(member =>
      member.layers.flatMap(({ layer, snapshots }) => (snapshots ? { member, app: layer, snapshots } : [])),
    )

/** Asks only the groups that have snapshots. */
export async function gatherKeptData(
  client: Context['client'],
  members: Facts['members'],
): Promise<NonNullable<Facts['keptData']>> {
  const groups = new Set(statusesIn({ members }).map(({ member }) => member.group))
  const read = (group: string) =>
    client.call('GET /v1/data/:group', { params: { group }, query: {} }).catch(() => undefined)
  return (await Promise.all([...groups].map(read))).flatMap(listing => listing?.kept ?? [])
}

export const SNAPSHOTS: Check = {
  name: 'snapshots',
  inspect: facts => [
    ...statusesIn(facts)
      .filter(({ member, snapshots }) => isReachable(member) && snapshots.problem !== undefined)
      .map(({ member, app, snapshots }) => ({
        severity: 'problem' as const,
        what: `app ${app} on ${member.name}: ${describeSnapshots(snapshots, Date.now())}`,
        mend: 'Fix the cause that the status of the app gives. For more copies, add a host to the group.',
        run: `fleetctl status ${app} --group ${member.group}`,
      })),
    ...(facts.keptData ?? []).map(({ app, name, path }) => ({
      severity: 'warning' as const,
      what: `app ${app} has failed over from ${name}, which keeps its newer data in ${path}`,
      mend: 'Recover from there the writes that the snapshot lacked, and then delete that directory.',
      run: `fleetctl data list ${app}`,
    })),
  ],
  good(facts) {
    const all = statusesIn(facts)
    if (all.length === 0) return 'no app asks for snapshots'
    const taken = all.flatMap(({ snapshots: { at, copies } }) => (at === null ? [] : { at, copies }))
    const apps = plural(new Set(all.map(({ member, app }) => `${member.group} ${app}`)).size, 'app')
    if (taken.length < all.length) return `${apps}; some are taking their first snapshot`
    const [oldest, fewest] = [Math.min(...taken.map(({ at }) => at)), Math.min(...taken.map(({ copies }) => copies))]
    return `${apps}; at worst, the newest snapshot is ${ageText(oldest, Date.now())} old and has ${copiesText(fewest)}`
  },
}
