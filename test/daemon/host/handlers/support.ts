import type { EventBus, IncomingQuery, UserEvent } from '../../../../daemon/cluster/event-bus.ts'
import type { EventLog } from '../../../../daemon/host/handlers/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { FleetError, type Millis, type NodeId } from '../../../../protocol/index.ts'
import { memberView } from '../../../support/members.ts'

export const member = (name: string, more: Partial<MemberSnapshot> = {}): MemberSnapshot =>
  memberView(name, { zone: 'z1', group: 'web', ...more })

export const userEvent = (cursor: number, name: string, payload = '', coalesce = false): UserEvent => ({
  cursor,
  author: 'id-of-author' as NodeId,
  seq: cursor,
  ltime: cursor + 100,
  name,
  payload: Buffer.from(payload),
  coalesce,
  at: 1_700_000_000_000 as Millis,
})

export interface FakeQuery extends IncomingQuery {
  readonly responses: Uint8Array[]
}

export const query = (name: string, payload = '', deadline = Date.now() + 60_000): FakeQuery => {
  const responses: Uint8Array[] = []
  return {
    id: `q-${name}`,
    ltime: 9,
    asker: 'id-of-asker' as NodeId,
    name,
    payload: Buffer.from(payload),
    deadline: deadline as Millis,
    responses,
    async respond(bytes) {
      responses.push(bytes)
    },
  }
}

/** Creates an in-memory log of user events. Like the daemon's log, it publishes each fired event on the event bus. */
export function eventLog(
  eventBus: () => EventBus,
): EventLog & { fire(event: UserEvent): void; forget(): void; recall(event: UserEvent): void } {
  let all: UserEvent[] = []
  /** The events added by `recall`, which count as fired before this node joined. */
  const recalled = new Set<UserEvent>()
  const waiting = new Set<() => void>()
  return {
    fire(event) {
      all.push(event)
      for (const wake of waiting) wake()
      eventBus().publish({ type: 'event', event })
    },
    recall(event) {
      recalled.add(event)
      all.push(event)
      for (const wake of waiting) wake()
    },
    forget() {
      all = all.slice(-1)
    },
    async *history() {
      yield* recalled
    },
    async *since(cursor, { follow, news }, signal) {
      const [oldest] = all
      if (oldest !== undefined && (cursor ?? 0) + 1 < oldest.cursor)
        throw new FleetError('not-found', 'they are kept no more', { detail: { oldest: oldest.cursor } })
      let at = cursor ?? 0
      while (!signal.aborted) {
        const next = all.find(event => event.cursor > at)
        if (next !== undefined) {
          at = next.cursor
          if (!news || !recalled.has(next)) yield next
        } else if (!follow) return
        else
          await new Promise<void>(resolve => {
            const wake = (): void => {
              waiting.delete(wake)
              signal.removeEventListener('abort', wake)
              resolve()
            }
            waiting.add(wake)
            signal.addEventListener('abort', wake)
          })
      }
    },
  }
}
