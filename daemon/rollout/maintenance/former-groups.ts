import * as z from 'zod'
import { backoffMs, decode, encode, fields, LIMITS } from '../../../protocol/index.ts'
import { leftoversOf } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { pause, withDeadline } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { GroupLedgers } from '../../ledger/index.ts'

const FILE = 'former-groups'
const REQUEST_TIMEOUT_MS = 10_000
const RETRY_MS = { first: 1_000, last: 300_000 }

/** Ends the permits and job runs that this host still has in the groups that it moved out of, as these never expire. */
export interface FormerGroups {
  /** Durably records a move, so that the work survives a restart. */
  moved(from: string, to: string): Promise<void>
  /** Call once the host has joined its fleet. Retries until each group's voters have confirmed. */
  start(): void
  stop(): void
}

export async function openFormerGroups(
  { dataDir, network, log }: Pick<NodeContext, 'dataDir' | 'network' | 'log'>,
  ledgers: Pick<GroupLedgers, 'read' | 'propose'>,
): Promise<FormerGroups> {
  const bytes = await dataDir.readFile(FILE)
  const groups = new Set(bytes && z.array(fields.label).parse(decode(bytes, LIMITS.record)))
  const stopping = new AbortController()
  const { signal } = stopping
  const save = (): Promise<void> => dataDir.writeDurably(FILE, encode([...groups]))

  /** Forgets the group once a quorum read shows nothing left in it. */
  async function settle(group: string): Promise<void> {
    const value = await withDeadline(signal, REQUEST_TIMEOUT_MS, limit => ledgers.read(group, limit))
    if (value === null) return
    const actions = leftoversOf(value, network.self, wallClock())
    for (const action of actions)
      await withDeadline(signal, REQUEST_TIMEOUT_MS, limit => ledgers.propose(group, action, limit))
    if (actions.length > 0) return
    groups.delete(group)
    await save()
  }

  async function settleAll(): Promise<void> {
    for (let attempt = 0; groups.size > 0 && !signal.aborted; attempt++) {
      for (const group of [...groups])
        await settle(group).catch(error =>
          log.debug({ group, err: error }, "failed to release this host's permits in its former group; will retry"),
        )
      await pause(backoffMs(RETRY_MS, attempt), signal)
    }
  }

  return {
    moved(from, to) {
      groups.add(from).delete(to)
      return save()
    },
    start: () => void settleAll(),
    stop: () => stopping.abort(),
  }
}
