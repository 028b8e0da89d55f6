import { isReachable } from '../../protocol/identity/member-status.ts'
import type { RolloutStatusView } from '../../protocol/index.ts'
import { hostText } from '../../protocol/rollouts/diagnosis.ts'
import { plural } from '../output/text.ts'
import { flagsFor } from '../rollouts/find.ts'
import { alternativesOf, reasonsOf, sentenceOf } from '../rollouts/reasons.ts'
import { diagnoseMember, isRestarting, permitsOf } from './members.ts'
import { type Check, type Facts, type Finding, isAre, names } from './types.ts'
import { fleetctlMismatch, tooOldForLedger, upgradesNeeded } from './upgrades.ts'
import { isRebootingVoter, QUORUM, waitForReboot } from './voters.ts'

/** Returns the rollout's app name if another app has a rollout in the same group, so that the two can be told apart. */
const appAmong = (all: readonly RolloutStatusView[], { group, app }: RolloutStatusView): string | undefined =>
  all.some(other => other.group === group && other.app !== app) ? app : undefined

/**
 * Reports a paused or blocked rollout. If hosts are blocking the rollout, suggests fixing them first, because resuming
 * would not unblock it.
 */
function stopped(status: RolloutStatusView, facts: Facts): Finding[] {
  const { rollouts } = facts
  const { group, generation, phase, blocked, remedy } = status
  if (phase !== 'paused' && blocked === undefined) return []
  const app = appAmong(rollouts, status)
  const title = `generation ${generation}${app === undefined ? '' : ` (${app})`} of group ${group}`
  const blockers = blocked?.hosts ?? []
  if (phase !== 'paused' && blockers.length > 0 && blockers.every(({ node }) => isRebootingVoter(facts, node)))
    return [waitForReboot(`${title} is waiting for ${names(blockers.map(({ name }) => name))} to reboot`)]
  const orders = phase === 'paused' ? alternativesOf({ ...status, app }) : []
  const why = reasonsOf(status)
  const lead = blocked
    ? 'No other host is updated until these hosts are back in service or stop counting against the disruption budget.'
    : 'Fix the cause first.'
  const next = blocked ? blocked.hosts[0] : status.alternatives ? remedy : orders[0]
  return [
    {
      severity: 'problem',
      what: `${title} ${phase === 'paused' ? 'is paused' : 'is blocked'}${why && `: ${why}`}`,
      mend: `${lead} ${orders.map(sentenceOf).join('; ')}`.trim(),
      run: next?.command ?? `fleetctl rollout status ${flagsFor({ group, app })} --watch`,
    },
  ]
}

/** Reports failed hosts that still hold a permit, unless they are already reported as blocking a rollout. */
function deadPermits(facts: Facts): Finding[] {
  const { rollouts, members } = facts
  const live = new Set(members.filter(({ status }) => status !== 'failed').map(({ id }) => id))
  const blockers = new Set(rollouts.flatMap(({ blocked }) => blocked?.hosts.map(({ node }) => node) ?? []))
  return permitsOf(facts)
    .filter(({ node }) => !live.has(node) && !blockers.has(node))
    .map(({ node, name, group }): Finding => {
      if (isRestarting(facts, node)) return waitForReboot(`in group ${group}, ${name} holds a permit while it restarts`)
      const diagnosis = diagnoseMember(facts, { id: node, name, group })
      return {
        severity: 'problem',
        what: `in group ${group}, ${hostText(diagnosis)}`,
        mend: 'The host counts against the max-unavailable budget until its permit (its turn to restart) is released.',
        run: diagnosis.command ?? `fleetctl ledger show ${group}`,
      }
    })
}

const ROLLOUTS: Check = {
  name: 'rollouts',
  inspect: facts => [...facts.rollouts.flatMap(status => stopped(status, facts)), ...deadPermits(facts)],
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
  inspect({ members }) {
    const tainted = members.filter(({ taint }) => taint.length > 0)
    const [first] = tainted
    if (first === undefined) return []
    return [
      {
        severity: 'warning',
        what: `${names(tainted.map(({ name, taint }) => `${name} (${taint.join(', ')})`))} ${isAre(tainted.length)} tainted`,
        mend: 'Tainted hosts are reinstalled automatically as the disruption budget allows. Check how they differ from their image.',
        run: `fleetctl drift ${first.name}`,
      },
    ]
  },
  good: () => 'no member is tainted',
}

const PROMISES: Check = {
  name: 'promises',
  inspect: ({ promises }) =>
    promises
      .filter(({ state }) => state === 'broken')
      .map(
        ({ promise, nodeName, reason }): Finding => ({
          severity: 'problem',
          what: `promise (host check) ${promise} is failing on ${nodeName}: ${reason}`,
          mend: 'Check which automatic repairs fleetd tried, and fix the cause.',
          run: `fleetctl why ${nodeName}`,
        }),
      ),
  good: ({ promises }) => (promises.length === 0 ? 'none configured' : `none of ${promises.length} is broken`),
}

export const ROLLOUTS_AND_IMAGES: readonly Check[] = [QUORUM, ROLLOUTS, VERSIONS, TAINTS, PROMISES]
