import type { RolloutStatusView } from '../../protocol/index.ts'
import { isReachable } from '../../protocol/member-status.ts'
import { plural } from '../output/text.ts'
import { flagsFor } from '../rollouts/find.ts'
import { type Check, type Finding, isAre, names, referenceTo } from './types.ts'
import { fleetctlMismatch, tooOldForLedger, upgradesNeeded } from './upgrades.ts'
import { QUORUM } from './voters.ts'

/** A rollout's app, if its group has others that a command could mean. */
const appAmong = (all: readonly RolloutStatusView[], { group, app }: RolloutStatusView): string | undefined =>
  all.some(other => other.group === group && other.app !== app) ? app : undefined

const ROLLOUTS: Check = {
  name: 'rollouts',
  inspect(facts) {
    const { rollouts, ledgers, members, info } = facts
    const live = new Set(members.filter(({ status }) => status !== 'failed').map(({ id }) => id))
    const blockers = new Set(rollouts.flatMap(({ blocked }) => blocked?.hosts.map(({ node }) => node) ?? []))
    const named = rollouts.map(status => {
      const { group, generation } = status
      const app = appAmong(rollouts, status)
      const title = `generation ${generation}${app === undefined ? '' : ` (${app})`} of group ${group}`
      return { ...status, title, flags: flagsFor({ group, app }) }
    })
    // Resuming would not help a rollout that has stalled behind hosts which still block it.
    const paused = named
      .filter(({ phase, cause, blocked }) => phase === 'paused' && (cause?.code !== 'stalled' || blocked === undefined))
      .map(
        ({ title, flags, reason }): Finding => ({
          severity: 'problem',
          what: `${title} is paused${reason === '' ? '' : `: ${reason}`}`,
          mend: `Fix the cause and resume, or roll back with: fleetctl rollout undo ${flags}; if neither is allowed, abort with: fleetctl rollout abort ${flags}`,
          on: info.name,
          run: `fleetctl rollout resume ${flags}`,
        }),
      )
    // A rollout lists only the permits that concern its app, and a group's ledger may be unreadable.
    const permits = [...rollouts, ...ledgers.flatMap(({ ledger }) => ledger ?? [])].flatMap(({ group, permits }) =>
      permits.map(permit => [`${group} ${permit.node}`, { ...permit, group }] as const),
    )
    const held = [...new Map(permits).values()]
      .filter(({ node }) => !live.has(node) && !blockers.has(node))
      .map(
        ({ node, name, token, group }): Finding => ({
          severity: 'problem',
          what: `${name} failed while it held permit ${token} of group ${group}, and counts as down until it is back`,
          mend: 'Bring the host back. Write it off to release its permit only if it is certainly down.',
          on: info.name,
          run: `fleetctl node write-off ${referenceTo({ id: node, name }, members)} --reason "it is gone"`,
        }),
      )
    const blocked = named.flatMap(({ title, flags, blocked }): Finding[] => {
      if (blocked === undefined) return []
      return [
        {
          severity: 'problem',
          what: `${title} cannot go on: ${blocked.message}`,
          mend: 'No other host is updated until these hosts serve again, or no longer count.',
          on: info.name,
          run: blocked.hosts[0]?.command ?? `fleetctl rollout status ${flags} --watch`,
        },
      ]
    })
    return [...paused, ...held, ...blocked]
  },
  good: ({ rollouts }) =>
    rollouts.length === 0
      ? 'none yet'
      : rollouts
          .map(status => [status.group, appAmong(rollouts, status) ?? [], status.phase].flat().join(' '))
          .join(', '),
}

const VERSIONS: Check = {
  name: 'versions',
  inspect(facts) {
    const { members } = facts
    const found = [...upgradesNeeded(facts), ...tooOldForLedger(facts), ...fleetctlMismatch(facts)]
    const counts = new Map<string, string[]>()
    for (const { version, name, status } of members)
      if (isReachable({ status })) counts.set(version, [...(counts.get(version) ?? []), name])
    if (counts.size > 1) {
      const [most, ...others] = [...counts].sort(([, a], [, b]) => b.length - a.length)
      found.push({
        severity: 'warning',
        what: `the fleet runs ${counts.size} versions of fleetd: ${most![0]} on ${plural(most![1].length, 'member')}, ${others.map(([version, on]) => `${version} on ${names(on)}`).join(', ')}`,
        mend: 'This is expected during a rolling upgrade of fleetd; otherwise upgrade the remaining hosts.',
        on: others[0]![1][0]!,
        run: 'fleetctl version',
      })
    }
    return found
  },
  good: ({ info }) => `${info.version} everywhere`,
}

const TAINTS: Check = {
  name: 'taints',
  inspect({ members, info }) {
    const tainted = members.filter(({ taint }) => taint.length > 0)
    const [first] = tainted
    if (first === undefined) return []
    return [
      {
        severity: 'warning',
        what: `${names(tainted.map(({ name, taint }) => `${name} (${taint.join(', ')})`))} ${isAre(tainted.length)} tainted`,
        mend: 'Tainted hosts are reinstalled automatically as the disruption budget allows. Check how they differ from their image.',
        on: info.name,
        run: `fleetctl drift ${first.name}`,
      },
    ]
  },
  good: () => 'no member is tainted',
}

const PROMISES: Check = {
  name: 'promises',
  inspect: ({ promises, info }) =>
    promises
      .filter(({ state }) => state === 'broken')
      .map(
        ({ promise, nodeName, reason }): Finding => ({
          severity: 'problem',
          what: `promise ${promise} is broken on ${nodeName}: ${reason}`,
          mend: 'Check which repairs were tried, and fix the cause.',
          on: info.name,
          run: `fleetctl why ${nodeName}`,
        }),
      ),
  good: ({ promises }) => (promises.length === 0 ? 'none configured' : `none of ${promises.length} is broken`),
}

export const ROLLOUTS_AND_IMAGES: readonly Check[] = [QUORUM, ROLLOUTS, VERSIONS, TAINTS, PROMISES]
