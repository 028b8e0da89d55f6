// Tells a user who starts or follows a rollout that the group has no quorum, instead of letting the command time out.

import type { GroupVoters, RolloutStatusView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import { AGENT_LAYER } from '../../protocol/rollouts/agent.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { isOnlyRebooting, lostQuorums, missingVoters, quorumError } from './quorum.ts'

const INTERVAL_MS = 5_000

/** Throws `no-quorum` if the group lacks the quorum to start a plan. Checks twice, in case voters are restarting. */
export async function requireQuorum(context: Context, group: string): Promise<void> {
  const [suspected] = await lostQuorums(context, group)
  if (suspected === undefined || suspected.local) return
  if (!context.json)
    printWarnings(context, [`too few voters of group ${group} answered to form a quorum; trying once more`])
  const [lost] = await lostQuorums(context, group)
  if (lost !== undefined) throw new FleetError('no-quorum', `no rollout was started: ${quorumError(lost).message}`)
}

type QuorumState = 'quorum' | 'rebooting' | 'slow' | 'lost'

/**
 * Classifies the state of the quorum. Returns `rebooting` if every missing voter is being rebooted by the rollout and
 * none is overdue.
 */
function stateOf(lost: GroupVoters | undefined, permits: RolloutStatusView['permits']): QuorumState {
  if (lost === undefined) return 'quorum'
  if (isOnlyRebooting(lost, permits)) return 'rebooting'
  return lost.mayBeSlow === true ? 'slow' : 'lost'
}

export interface QuorumWatch {
  /**
   * Records a rollout status and returns it for display, without the warning about missing voters if those voters are
   * only rebooting.
   */
  update(status: RolloutStatusView): Promise<RolloutStatusView>
}

/**
 * Prints a line whenever the group loses or regains its quorum, until the signal aborts. Skips querying the voters
 * while the rollout makes progress, because ledger writes prove that there is a quorum.
 */
export function watchQuorum(
  context: Context,
  group: string,
  print: (line: string) => void,
  signal: AbortSignal,
): QuorumWatch {
  let state: QuorumState = 'quorum'
  let permits: RolloutStatusView['permits'] = []
  let progress = ''
  let seen: string | undefined

  function report(lost: GroupVoters | undefined): void {
    const next = stateOf(lost, permits)
    // A voter that has just come back looks slow, so stay in `lost` instead of `slow` until the quorum is restored.
    if (next === state || (state === 'lost' && next === 'slow') || signal.aborted) return
    if (lost === undefined) {
      if (state === 'lost') print(plain(`group ${group} has a quorum again`))
    } else if (next === 'lost')
      print(plain(`the rollout continues only on hosts that can reach a quorum: ${quorumError(lost).message}`))
    else
      for (const { node, name } of missingVoters(lost)) {
        const isUpgrading = permits.some(permit => permit.node === node && permit.app === AGENT_LAYER)
        const doing = isUpgrading ? 'restarting fleetd' : 'rebooting'
        print(plain(next === 'slow' ? `voter ${name} is slow to answer` : `${name} is ${doing}`))
      }
    state = next
  }

  /**
   * Queries the voters and reports any change. A failed request is ignored, because it says nothing about the quorum.
   */
  const check = (): Promise<void> =>
    context.client.call('GET /v1/voters', { query: { group, lost: 'true' } }).then(
      ({ groups }) => report(groups.find(({ local }) => !local)),
      () => undefined,
    )

  async function tick(): Promise<void> {
    const hasMoved = seen !== undefined && seen !== progress
    seen = progress
    if (hasMoved) report(undefined)
    else await check()
    if (!signal.aborted) timer = setTimeout(tick, INTERVAL_MS)
  }

  let timer = setTimeout(tick, INTERVAL_MS)
  signal.addEventListener('abort', () => clearTimeout(timer), { once: true })
  return {
    async update(status) {
      permits = status.permits
      progress = `${status.ok} ${permits.map(({ token }) => token)}`
      if (status.stale !== true || permits.every(({ rebootBy }) => rebootBy === undefined)) return status
      // `tick` takes new progress as proof of a quorum. Mark this progress as seen, because it dates from before the
      // voters went missing.
      seen = progress
      if (state === 'quorum' || state === 'slow') await check()
      return state === 'rebooting' ? { ...status, reason: '' } : status
    },
  }
}
