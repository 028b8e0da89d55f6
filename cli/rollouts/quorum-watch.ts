// Tells a user who starts or follows a rollout that its group has no quorum, instead of leaving them to a timeout.
import type { GroupVoters, RolloutStatusView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { lostQuorums, quorumError } from './quorum.ts'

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

/** Names the missing voters if the rollout is rebooting all of them and none is overdue. Otherwise empty. */
function rebootingVoters({ voters }: GroupVoters, permits: RolloutStatusView['permits']): string[] {
  const rebooting = permits.filter(({ rebootBy = 0 }) => Date.now() < rebootBy).map(({ node }) => node)
  const missing = voters.filter(({ problem }) => problem !== null)
  return missing.every(({ node }) => rebooting.includes(node)) ? missing.map(({ name }) => name) : []
}

export interface QuorumWatch {
  /** Records a status and returns it for display, without its warning about voters if they are only rebooting. */
  update(status: RolloutStatusView): Promise<RolloutStatusView>
}

/**
 * Prints a line whenever the group loses its quorum, until the signal aborts. Skips querying the voters while the
 * rollout makes progress, because ledger writes prove that there is a quorum.
 */
export function watchQuorum(
  context: Context,
  group: string,
  print: (line: string) => void,
  signal: AbortSignal,
): QuorumWatch {
  let state: 'quorum' | 'rebooting' | 'lost' = 'quorum'
  let permits: RolloutStatusView['permits'] = []
  let progress = ''
  let seen: string | undefined

  async function check(): Promise<void> {
    const lost = (await lostQuorums(context, group)).find(({ local }) => !local)
    const rebooting = lost === undefined ? [] : rebootingVoters(lost, permits)
    const before = state
    state = lost === undefined ? 'quorum' : rebooting.length > 0 ? 'rebooting' : 'lost'
    if (lost === undefined || state === before || signal.aborted) return
    for (const name of rebooting) print(plain(`${name} is rebooting`))
    if (state === 'lost')
      print(plain(`the rollout continues only on hosts that can reach a quorum: ${quorumError(lost).message}`))
  }

  async function tick(): Promise<void> {
    const hasMoved = seen !== undefined && seen !== progress
    seen = progress
    if (hasMoved) state = 'quorum'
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
      // Progress from before the voters went missing no longer proves a quorum.
      seen = progress
      if (state === 'quorum') await check()
      return state === 'rebooting' ? { ...status, reason: '' } : status
    },
  }
}
