import * as z from 'zod'
import {
  assertNotFromTheFuture,
  decode,
  encode,
  FleetError,
  fields,
  LIMITS,
  type Millis,
  type Statement,
} from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DataDir } from '../../base/state/index.ts'

const FILE = 'run-orders'
const MAX_REMEMBERED = 1024

const usedSchema = z.object({
  /** Orders signed at or before this time are treated as already executed, because their ids are no longer stored. */
  forgottenUntil: fields.counter,
  orders: z.array(z.tuple([fields.digest, fields.counter])),
})

/**
 * Durably records that a signed request was executed, so that it cannot be replayed. Throws `refused` if it may already
 * have been executed.
 */
export type UseOrder = (order: Pick<Statement<unknown>, 'id' | 'clock'>) => Promise<void>

/** Throws unless the order is valid at this time. `latest` is the latest time that the host has reason to believe. */
export function assertFresh(order: Statement<{ readonly notAfter: Millis }>, latest: Millis, what: string): void {
  assertNotFromTheFuture(order, wallClock())
  if (latest > order.body.notAfter)
    throw new FleetError(
      'refused',
      `cannot ${what}: the signed request expired on ${new Date(order.body.notAfter).toISOString()}; check the clocks, or sign it again`,
    )
}

export async function openUsedOrders(
  store: Pick<DataDir, 'readFile' | 'writeDurably'> & Partial<Pick<DataDir, 'damage'>>,
  now: () => Millis,
): Promise<UseOrder> {
  const bytes = await store.readFile(FILE)
  const isLost = store.damage?.hasLost(`state/${FILE}`) === true
  let used: z.infer<typeof usedSchema> =
    bytes === undefined
      ? { forgottenUntil: isLost ? now() : 0, orders: [] }
      : usedSchema.parse(decode(bytes, LIMITS.rpcMessage))
  // If the file was lost, every request signed until now counts as executed. Save that cutoff at once, because after
  // another restart the daemon would not know about the loss.
  if (isLost) await store.writeDurably(FILE, encode(used)).catch(() => undefined)
  const inTurn = createSerialQueue()
  return ({ id, clock }) =>
    inTurn(async () => {
      if (used.orders.some(([each]) => each === id))
        throw new FleetError(
          'refused',
          'the signed request for this one-off command has already been executed and cannot be replayed',
        )
      if (clock <= used.forgottenUntil)
        throw new FleetError(
          'refused',
          'the signed request for this one-off command is too old for the host to tell whether it has already run; sign it again',
        )
      const orders = [...used.orders, [id, clock] satisfies [unknown, unknown]].sort(([, a], [, b]) => a - b)
      const forgottenUntil = orders.splice(0, orders.length - MAX_REMEMBERED).at(-1)?.[1] ?? used.forgottenUntil
      await store.writeDurably(FILE, encode({ forgottenUntil, orders }))
      used = { forgottenUntil, orders }
    })
}
