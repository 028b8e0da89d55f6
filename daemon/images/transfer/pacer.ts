import type { Millis } from '../../../protocol/index.ts'
import { type CreditRequest, createCongestionControl } from '../../../rollout/index.ts'

/** How often the pacer checks whether it can grant credit to waiting senders, while no data is arriving. */
const TICK_MS = 250

/** Grants each sender credit, so that the queue on this node's network link stays short. Shared by all downloads. */
export interface Pacer {
  /** Whether the link is so fast that pacing is off, and peers may send without waiting for credit. */
  readonly free: boolean
  lane(): PacerLane
  /** Reports the bytes that a download has received. `busy` means that it is waiting for more. */
  heard(download: object, bytes: number, busy: boolean): void
}

/** The pacing state of one sender. */
export interface PacerLane {
  /**
   * Waits until this sender may be asked for more data, and returns its credit in bytes. Returns 0 if pacing is no
   * longer needed or `wanted()` is 0. Rejects with the signal's reason when aborted.
   */
  take(wanted: () => number, signal: AbortSignal): Promise<number>
  /** Reports the arrival of bytes that `take` allowed the sender to send. */
  came(bytes: number): void
  /** Reports that the sender has enough credit for all requested chunks. `awaited` bytes have yet to arrive. */
  settled(awaited: number): void
}

export function createPacer(now: () => Millis): Pacer {
  const control = createCongestionControl<PacerLane>()
  const waiting = new Map<
    PacerLane,
    { readonly since: Millis; readonly wanted: () => number; readonly give: (bytes: number) => void }
  >()
  const busyDownloads = new Set<object>()
  let timer: NodeJS.Timeout | undefined

  const serve = (lane: PacerLane, bytes: number): void => {
    const wait = waiting.get(lane)
    waiting.delete(lane)
    wait?.give(bytes)
  }
  const share = (): void => {
    // End the wait of senders that need no further byte allowance, as when a requested chunk arrived compressed or from
    // another peer.
    for (const [lane, { wanted }] of [...waiting]) if (control.free(now()) || wanted() <= 0) serve(lane, 0)
    const wants = [...waiting].map(
      ([id, { since, wanted }]): CreditRequest<PacerLane> => ({ id, since, bytes: wanted() }),
    )
    for (const [lane, bytes] of control.grant(now(), wants)) serve(lane, bytes)
    if (waiting.size > 0 && timer === undefined) timer = setTimeout(tick, TICK_MS, now() + TICK_MS)
  }
  const tick = (dueAt: number): void => {
    timer = undefined
    control.woke(Math.max(0, now() - dueAt))
    share()
  }

  return {
    get free() {
      return control.free(now())
    },
    lane() {
      /** When this sender began to wait for credit. */
      let since: Millis | undefined
      const lane: PacerLane = {
        take: (wanted, signal) =>
          new Promise((resolve, reject) => {
            if (signal.aborted) return reject(signal.reason)
            const aborted = (): void => {
              waiting.delete(lane)
              reject(signal.reason)
            }
            since ??= now()
            waiting.set(lane, {
              since,
              wanted,
              give(given) {
                signal.removeEventListener('abort', aborted)
                resolve(given)
              },
            })
            signal.addEventListener('abort', aborted, { once: true })
            share()
          }),
        came(bytes) {
          control.came(now(), lane, bytes)
          share()
        },
        settled(awaited) {
          since = undefined
          if (awaited > 0) return
          control.settled(lane)
          share()
        },
      }
      return lane
    },
    heard(download, bytes, busy) {
      if (busy) busyDownloads.add(download)
      else busyDownloads.delete(download)
      control.heard(now(), bytes, busyDownloads.size > 0)
    },
  }
}
