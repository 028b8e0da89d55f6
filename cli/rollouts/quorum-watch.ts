// Tells a user who starts or follows a rollout that its group has no quorum, instead of leaving them to a timeout.
import { setTimeout as wait } from 'node:timers/promises'
import { quorumLoss } from '../../protocol/diagnosis.ts'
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
  if (!context.json) printWarnings(context, [plain(`${quorumLoss(suspected)}; trying once more`)])
  const [lost] = await lostQuorums(context, group)
  if (lost !== undefined) throw new FleetError('no-quorum', `no rollout was started: ${quorumError(lost).message}`)
}

/**
 * Prints a line whenever the group loses its quorum, until the signal aborts. Skips querying the voters while the value
 * of `progress` keeps changing, because ledger writes prove that there is a quorum. Never rejects.
 */
export async function watchQuorum(
  context: Context,
  group: string,
  print: (line: string) => void,
  progress: () => string,
  signal: AbortSignal,
): Promise<void> {
  let wasLost = false
  let seen: string | undefined
  while (await wait(INTERVAL_MS, true, { signal }).catch(() => false)) {
    const hasMoved = seen !== undefined && seen !== progress()
    seen = progress()
    const lost = hasMoved ? undefined : (await lostQuorums(context, group)).find(({ local }) => !local)
    if (lost !== undefined && !wasLost && !signal.aborted)
      print(plain(`the rollout goes on by itself wherever a quorum can be reached, but ${quorumError(lost).message}`))
    wasLost = lost !== undefined
  }
}
