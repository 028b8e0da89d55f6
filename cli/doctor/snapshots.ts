import { ageText, copiesText, describeSnapshots } from '../../protocol/api/snapshot-status.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { plural } from '../output/text.ts'
import type { Check, Facts } from './types.ts'

const statusesIn = ({ members }: Facts) =>
  members
    .filter(member => member.status !== 'left')
    .flatMap(member =>
      member.layers.flatMap(({ layer, snapshots }) => (snapshots ? { member, app: layer, snapshots } : [])),
    )

export const SNAPSHOTS: Check = {
  name: 'snapshots',
  inspect: facts =>
    statusesIn(facts)
      .filter(({ member, snapshots }) => isReachable(member) && snapshots.problem !== undefined)
      .map(({ member, app, snapshots }) => ({
        severity: 'problem',
        what: `app ${app} on ${member.name}: ${describeSnapshots(snapshots, Date.now())}`,
        mend: 'Fix the cause that the status of the app gives. For more copies, add a host to the group.',
        run: `fleetctl status ${app} --group ${member.group}`,
      })),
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
