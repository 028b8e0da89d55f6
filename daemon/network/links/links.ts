import { randomBytes } from 'node:crypto'
import type { Stream } from '@libp2p/interface'
import type { Logger } from 'pino'
import { decode, encode, FleetError, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { pause, timeLimit } from '../../base/time-limit.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import { type Frames, frames, nextFrame } from '../streams/frames.ts'
import { answerOpen } from './simultaneous-open.ts'

export const LINK_PROTOCOL = '/fleetd/link/1'

/** The maximum number of bytes queued on a link. Further frames are dropped, to bound a slow peer's memory cost. */
const MAX_QUEUED_BYTES = 4 * LIMITS.linkFrame
/** The timeout for opening a link. That takes one round trip, so a timeout indicates a dead connection. */
const OPEN_TIMEOUT_MS = 3_000
/**
 * The maximum number of dead link ids listed in a request to open a link. The limit is high enough to cover all links
 * that can fail before TCP drops a dead connection.
 */
const MAX_KNOWN = 64
/**
 * How long to wait for the peer to answer a goodbye frame. Closing at once would lose that frame, because libp2p
 * destroys the socket while Noise still has data to encrypt.
 */
const GOODBYE_TIMEOUT_MS = 500
/** The frame that marks a clean close. If a link ends without this frame, the peer died or the network failed. */
const GOODBYE = new Uint8Array()

export interface LinkEvents {
  up(session: Session): void
  down(session: Session, cause: 'closed' | 'reset'): void
  frame(peer: NodeId, frame: Uint8Array): void
}

export interface Links {
  has(peer: NodeId): boolean
  peers(): readonly NodeId[]
  /**
   * Ensures that a link to the session's peer exists, whichever side opens it. Rejects with `unavailable` on failure.
   */
  open(session: Session): Promise<void>
  send(peer: NodeId, frame: Uint8Array): boolean
  /** Sends a goodbye and closes the connection. Calls `down` synchronously, and resolves once closed. */
  close(peer: NodeId): Promise<void>
}

interface Link {
  readonly id: string
  readonly session: Session
  readonly over: Frames
}

interface Opening {
  readonly id: string
  readonly session: Session
  /** Set if the peer has declared this link's id dead while the link was still being opened. */
  cancelled: boolean
}

export async function createLinks(sessions: Sessions, self: NodeId, events: LinkEvents, log: Logger): Promise<Links> {
  const up = new Map<NodeId, Link>()
  const openings = new Map<NodeId, Opening & { readonly outcome: Promise<void> }>()
  /** Recent link ids per peer, newest last. The peer may still believe that any of them is up. */
  const known = new Map<NodeId, readonly string[]>()
  const waiters = new Map<NodeId, Set<() => void>>()

  await sessions.handle(LINK_PROTOCOL, onOpen, { maxInboundStreams: 4, maxOutboundStreams: 4 })

  async function onOpen(session: Session, stream: Stream): Promise<void> {
    const { peer } = session
    const over = frames(stream, LIMITS.linkFrame)
    const request = parseOpen(await nextFrame(over, timeLimit(OPEN_TIMEOUT_MS)))
    const current = up.get(peer)
    const opening = openings.get(peer)
    const answer = answerOpen(
      { self, peer, boot: session.boot, after: request.after },
      current && { id: current.id, boot: current.session.boot },
      opening && { boot: opening.session.boot },
    )
    log.trace({ peer, answer, direction: session.connection.direction }, 'peer opens a link')
    if (answer === 'refuse') {
      await over.send(encode([false]))
      await over.end()
      return
    }
    if (opening !== undefined && request.after.includes(opening.id)) opening.cancelled = true
    establish({ id: request.id, session, over }, encode([true]))
  }

  async function open(session: Session): Promise<void> {
    const { peer } = session
    if (up.has(peer)) return
    const running = openings.get(peer)
    if (running !== undefined) {
      if (running.session === session) return running.outcome
      // Wait for the attempt on the other connection, which may be dead, then try this connection if still needed.
      await running.outcome.catch(() => {})
      return open(session)
    }
    const opening: Opening = { id: randomBytes(8).toString('hex'), session, cancelled: false }
    const outcome = openOver(opening)
      .catch(error => {
        if (up.has(peer)) return
        throw error instanceof FleetError
          ? error
          : new FleetError('unavailable', `failed to open a link to ${peer}: ${String(error)}`, { cause: error })
      })
      .finally(() => openings.delete(peer))
    openings.set(peer, Object.assign(opening, { outcome }))
    return outcome
  }

  async function openOver(opening: Opening): Promise<void> {
    const { id, session } = opening
    const { peer } = session
    // Collect the ids of earlier links, which the request declares dead, while no link is up. After the next await,
    // they could include a live link that the peer has just opened.
    const dead = know(peer, id)
    const stream = await session.connection.newStream(LINK_PROTOCOL, {
      signal: timeLimit(OPEN_TIMEOUT_MS),
      runOnLimitedConnection: true,
    })
    const over = frames(stream, LIMITS.linkFrame)
    await over.send(encode([id, dead]))
    const accepted = parseAnswer(await nextFrame(over, timeLimit(OPEN_TIMEOUT_MS)))
    const current = up.get(peer)
    // Both sides may have opened a link at once. If the peer accepted ours, it has dropped its own, so use ours even if
    // we had accepted the peer's. The exception is a peer that restarted between the two requests.
    if (accepted && !opening.cancelled && (current === undefined || current.session.boot === session.boot)) {
      establish({ id, session, over })
      return
    }
    over.abort(new Error('closing a duplicate link to this peer'))
    if (!up.has(peer)) await untilUp(peer)
  }

  /** Records the id of a link to `peer`, and returns the ids of recent earlier links to that peer. */
  function know(peer: NodeId, id: string): readonly string[] {
    const before = known.get(peer) ?? []
    known.set(peer, [...before, id].slice(-MAX_KNOWN))
    return before
  }

  /** Waits for the peer's link to come up, after the peer won the tie-break of a simultaneous open. */
  function untilUp(peer: NodeId): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiting = waiters.get(peer) ?? new Set()
      waiters.set(peer, waiting)
      const settle = (outcome: () => void) => () => {
        clearTimeout(timer)
        waiting.delete(done)
        if (waiting.size === 0) waiters.delete(peer)
        outcome()
      }
      const done = settle(resolve)
      const fail = settle(() =>
        reject(
          new FleetError(
            'unavailable',
            `cannot open a link to peer ${peer}: the peer refused it and did not open its own link to this node in time`,
          ),
        ),
      )
      const timer = setTimeout(fail, OPEN_TIMEOUT_MS)
      waiting.add(done)
    })
  }

  function establish(link: Link, greeting?: Uint8Array): void {
    const { peer } = link.session
    const replaced = up.get(peer)
    if (replaced !== undefined) supersede(replaced, link.session)
    if (known.get(peer)?.includes(link.id) !== true) know(peer, link.id)
    up.set(peer, link)
    if (greeting !== undefined) link.over.send(greeting).catch(() => {})
    events.up(link.session)
    for (const wake of [...(waiters.get(peer) ?? [])]) wake()
    void receive(link)
  }

  async function receive(link: Link): Promise<void> {
    const { session, over } = link
    let goodbye = false
    let broken: unknown
    try {
      for await (const frame of over.incoming) {
        goodbye = frame.byteLength === 0
        if (goodbye) break
        if (up.get(session.peer) === link) events.frame(session.peer, frame)
      }
    } catch (error) {
      broken = error
    }
    if (up.get(session.peer) !== link) {
      if (session.endedByUs) session.close() // the peer answered our goodbye, or closed at the same time
      return
    }
    const ours = session.endedByUs || broken instanceof FleetError // we close on a malformed frame
    drop(link, goodbye || ours ? 'closed' : 'reset', broken)
  }

  /** Removes a link and closes its connection. */
  function drop(link: Link, cause: 'closed' | 'reset', broken?: unknown): void {
    const { session, over } = link
    up.delete(session.peer)
    log.debug({ peer: session.peer, cause, ...(broken === undefined ? {} : { reason: String(broken) }) }, 'link down')
    events.down(session, cause)
    if (cause === 'closed' && broken === undefined) {
      session.close()
      return
    }
    const reason = broken instanceof Error ? broken : new Error('the link to the peer ended unexpectedly')
    over.abort(reason)
    session.abort(reason)
  }

  /** Replaces a link that the peer considers dead. The new one may use the same connection. */
  function supersede({ session, over }: Link, successor: Session): void {
    up.delete(session.peer)
    events.down(session, 'reset')
    const reason = new Error('the peer replaced this link with a new one')
    over.abort(reason)
    if (session !== successor) session.abort(reason)
  }

  return {
    has: peer => up.has(peer),
    peers: () => [...up.keys()],
    open,
    send(peer, frame) {
      const link = up.get(peer)
      if (link === undefined) return false
      if (frame.byteLength === 0 || frame.byteLength > LIMITS.linkFrame) {
        log.warn(
          { peer, bytes: frame.byteLength, limit: LIMITS.linkFrame },
          'did not send a membership message to a peer: the message is empty or too large',
        )
        return false
      }
      if (link.over.queuedBytes + frame.byteLength > MAX_QUEUED_BYTES) return false
      link.over.send(frame).catch(() => {}) // a failure is reported as the link going down
      return true
    },
    async close(peer) {
      const link = up.get(peer)
      if (link === undefined) return
      const { session, over } = link
      up.delete(peer)
      session.retire()
      events.down(session, 'closed')
      over.send(GOODBYE).catch(() => {})
      void over.end()
      await pause(GOODBYE_TIMEOUT_MS, session.closed)
      session.close()
    },
  }
}

/** Parses a request to open a link. Throws `corrupt` or `too-large`. */
export function parseOpen(frame: Uint8Array | undefined): { id: string; after: readonly string[] } {
  const value = frame === undefined ? undefined : decode(frame, 4096)
  const [id, after] = Array.isArray(value) ? (value as unknown[]) : []
  const isId = (value: unknown): value is string => typeof value === 'string' && value.length === 16
  if (!isId(id) || !Array.isArray(after) || after.length > MAX_KNOWN || !after.every(isId))
    throw new FleetError('corrupt', 'the peer sent a malformed request to open a membership link')
  return { id, after }
}

/** Parses the response to an open request. Throws `corrupt` or `too-large`. */
export function parseAnswer(frame: Uint8Array | undefined): boolean {
  const value = frame === undefined ? undefined : decode(frame, 256)
  const [accepted] = Array.isArray(value) ? (value as unknown[]) : []
  if (typeof accepted !== 'boolean')
    throw new FleetError('corrupt', 'the peer sent a malformed response to a request to open a membership link')
  return accepted
}
