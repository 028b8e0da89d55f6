import { setMaxListeners } from 'node:events'
import type { Connection, Stream } from '@libp2p/interface'
import type { Libp2p } from 'libp2p'
import type { Logger } from 'pino'
import { FleetError, LIMITS, type NodeId, parseNodeId } from '../../../protocol/index.ts'
import { guardOf, type MuxerGuard } from '../libp2p/muxer.ts'
import { beatShortcut } from '../links/heartbeat.ts'
import { frames } from '../streams/frames.ts'
import {
  ADMISSION_FRAME,
  ADMISSION_PROTOCOL,
  type ExplainedAdmission,
  introduceAsDialer,
  introduceAsListener,
  type LocalCredentials,
  type PeerCredentials,
  RefusedError,
} from './handshake.ts'
import { liftInputLimit } from './unadmitted.ts'

/** A connection whose peer has been admitted. Every protocol except admission runs over a session. */
export interface Session extends PeerCredentials {
  readonly peer: NodeId
  readonly connection: Connection
  /** Aborted when the connection is gone. */
  readonly closed: AbortSignal
  /** True once this side has chosen to end the connection. */
  readonly endedByUs: boolean
  /** The time from the TCP connection to the peer's admission. */
  readonly handshakeMs: number
  /** Returns when the last byte was received on this connection, by `performance.now()`. */
  heardAt(): number
  /** Sends a heartbeat at the muxer level. */
  beat(): void
  /** Stops new requests and links from using the connection, because it is about to be closed. */
  retire(): void
  /** Closes the connection gracefully, within half a second. */
  close(): void
  /** Resets the connection, for example after a protocol violation. */
  abort(reason: Error): void
}

/** Handles a stream from an admitted peer. Throwing resets the stream. */
export type SessionHandler = (session: Session, stream: Stream) => void | Promise<void>

export interface Sessions {
  /** Admitted connections to a peer, oldest first. */
  of(peer: NodeId): readonly Session[]
  all(): Iterable<Session>
  /** Resolves with the connection's session. Rejects with `unauthorized` unless admitted within LIMITS.admission. */
  admitted(connection: Connection): Promise<Session>
  /** Resets a connection that this node has dialled and no longer wants. Its handshake does not count as refused. */
  abandon(connection: Connection): void
  /** Registers a protocol for admitted peers only. Other peers' streams are aborted unread. */
  handle(protocol: string, handler: SessionHandler, limits: StreamLimits): Promise<void>
  /** Rechecks every admitted peer, and starts admission on connections that were waiting for our credentials. */
  reconsider(): void
}

export interface StreamLimits {
  readonly maxInboundStreams: number
  readonly maxOutboundStreams: number
}

interface Entry {
  readonly connection: Connection
  readonly peer: NodeId | undefined
  readonly settled: Promise<Session>
  readonly ended: AbortController
  session: Session | undefined
  /** Whether admission has started. Each connection gets only one attempt. */
  begun: boolean
  /** Whether this side has ended the connection before admission. */
  isAbandoned: boolean
  resolve(session: Session): void
  reject(reason: Error): void
}

interface Options {
  readonly libp2p: Libp2p
  readonly self: NodeId
  readonly boot: string
  readonly admission: ExplainedAdmission
  readonly log: Logger
  readonly heard: (peer: NodeId) => void
}

/**
 * The connection limit per peer. It leaves room for a restarted peer's old connections, until they are detected as
 * dead.
 */
const MAX_CONNECTIONS_PER_PEER = 8

export async function createSessions(options: Options): Promise<Sessions> {
  const { libp2p, log } = options
  const entries = new Map<string, Entry>()
  const admitted = createSessionTable(log)
  const gate = createAdmissionGate(options, admitted)

  libp2p.addEventListener('connection:open', ({ detail: connection }) => onOpen(connection))
  libp2p.addEventListener('connection:close', ({ detail: connection }) => onClose(connection))
  // Keep libp2p's peer store empty, or it would remember every peer that ever connected.
  libp2p.addEventListener('peer:disconnect', ({ detail: peer }) => void libp2p.peerStore.delete(peer).catch(() => {}))
  await libp2p.handle(ADMISSION_PROTOCOL, ({ connection, stream }) => gate.accept(entries.get(connection.id), stream), {
    maxInboundStreams: 1,
    maxOutboundStreams: 1,
    runOnLimitedConnection: true,
  })

  function onOpen(connection: Connection): void {
    const entry = newEntry(connection)
    entries.set(connection.id, entry)
    gate.begin(entry)
  }

  function onClose(connection: Connection): void {
    const entry = entries.get(connection.id)
    if (entry === undefined) return
    entries.delete(connection.id)
    entry.reject(new FleetError('unauthorized', 'the connection closed before authentication'))
    if (entry.session !== undefined) admitted.forget(entry.session)
    entry.ended.abort()
  }

  return {
    of: admitted.of,
    all: admitted.all,
    async admitted(connection) {
      const entry = entries.get(connection.id)
      if (entry === undefined) throw new FleetError('unauthorized', 'the connection closed before authentication')
      return entry.settled
    },
    abandon(connection) {
      const entry = entries.get(connection.id)
      if (entry !== undefined) entry.isAbandoned = true
      connection.abort(new Error('the dial was abandoned'))
    },
    handle: (protocol, handler, limits) =>
      libp2p.handle(
        protocol,
        async ({ connection, stream }) => {
          try {
            const entry = entries.get(connection.id)
            if (entry === undefined) throw new Error('the connection is closed')
            // Wait for admission, since the peer may finish the handshake and open a stream just before we finish. The
            // muxer limits how many streams can wait.
            await handler(entry.session ?? (await entry.settled), stream)
          } catch (error) {
            stream.abort(error instanceof Error ? error : new Error(String(error)))
          }
        },
        // libp2p marks relayed connections as limited, but we use them like any other.
        { ...limits, runOnLimitedConnection: true },
      ),
    reconsider() {
      for (const entry of [...entries.values()]) gate.reconsider(entry)
    },
  }
}

/** The admitted connections by peer. */
interface SessionTable extends Pick<Sessions, 'of' | 'all'> {
  admit(entry: Entry, peer: NodeId, shown: PeerCredentials, guard: MuxerGuard | undefined, heardAt: () => number): void
  forget(session: Session): void
}

function createSessionTable(log: Logger): SessionTable {
  const byPeer = new Map<NodeId, readonly Session[]>()

  function forget(session: Session): void {
    const rest = (byPeer.get(session.peer) ?? []).filter(other => other !== session)
    if (rest.length > 0) byPeer.set(session.peer, rest)
    else byPeer.delete(session.peer)
  }

  return {
    of: peer => byPeer.get(peer) ?? [],
    *all() {
      for (const sessions of byPeer.values()) yield* sessions
    },
    admit(entry, peer, shown, guard, heardAt) {
      const { connection } = entry
      const shortcut = beatShortcut.get(connection)
      let endedByUs = false
      const session: Session = {
        ...shown,
        peer,
        connection,
        closed: entry.ended.signal,
        get endedByUs() {
          return endedByUs
        },
        // Cap the duration, because libp2p's timeline uses the wall clock, which may have been changed meanwhile.
        handshakeMs: Math.min(LIMITS.admission, Date.now() - connection.timeline.open),
        heardAt,
        beat() {
          if (shortcut?.send() !== true) guard?.beat()
        },
        retire() {
          endedByUs = true
          forget(session)
        },
        close() {
          session.retire()
          void connection.close().catch(error => connection.abort(error))
        },
        abort(reason) {
          session.retire()
          connection.abort(reason)
        },
      }
      entry.session = session
      byPeer.set(peer, [...(byPeer.get(peer) ?? []), session])
      // Cap connections per peer, so that one member cannot use up the host's limit.
      if (byPeer.get(peer)!.length > MAX_CONNECTIONS_PER_PEER) byPeer.get(peer)![0]!.close()
      log.debug({ peer, direction: connection.direction }, 'peer admitted')
      entry.resolve(session)
    },
    forget,
  }
}

/** Runs the handshake on new connections, and admits or refuses each. */
interface AdmissionGate {
  begin(entry: Entry): void
  /** Answers the handshake of a peer that dialled this node. `entry` is undefined if the connection has closed. */
  accept(entry: Entry | undefined, stream: Stream): Promise<void>
  reconsider(entry: Entry): void
}

function createAdmissionGate({ self, boot, admission, log, heard }: Options, admitted: SessionTable): AdmissionGate {
  const waiting = new Set<Entry>()

  function begin(entry: Entry): void {
    const timer = setTimeout(
      () => refuse(entry, new Error('timed out waiting for the peer to send its certificate')),
      LIMITS.admission,
    )
    entry.settled
      .catch(() => {})
      .finally(() => {
        waiting.delete(entry)
        clearTimeout(timer)
      })
    if (entry.peer === undefined) {
      refuse(entry, new Error("the peer's key is not Ed25519"))
      return
    }
    if (entry.connection.direction === 'outbound') {
      void introduce(entry)
      return
    }
    waiting.add(entry)
    // Drop the oldest waiting connection, so that an attacker cannot lock members out by holding connections open. A
    // real member is admitted within two round trips, so its connection is rarely the oldest.
    if (waiting.size > LIMITS.arriving)
      refuse(waiting.values().next().value!, new Error('too many connections are waiting to be authenticated'))
  }

  function introduction(): LocalCredentials | undefined {
    const credentials = admission.credentials()
    return credentials && { self, boot, ...credentials }
  }

  /**
   * Starts admission on a connection that this node dialled. Does nothing if this node has no credentials yet. In that
   * case `reconsider` retries later, unless the admission timer closes the connection first.
   */
  async function introduce(entry: Entry): Promise<void> {
    const us = introduction()
    if (us === undefined || entry.begun) return
    entry.begun = true
    try {
      const signal = entry.ended.signal
      await settle(
        entry,
        await entry.connection.newStream(ADMISSION_PROTOCOL, { signal, runOnLimitedConnection: true }),
        us,
        introduceAsDialer,
      )
    } catch (error) {
      // To the handshake, a hang-up by this side looks like a refusal without a reason.
      if (entry.isAbandoned) return refuse(entry, new Error('this node gave up waiting for the handshake'))
      const rejection =
        error instanceof RefusedError ? admission.refusedBy?.(entry.peer!, error.refusal, error.memberClock) : undefined
      refuse(entry, rejection === undefined ? error : new RefusedError(rejection))
    }
  }

  async function accept(entry: Entry | undefined, stream: Stream): Promise<void> {
    const us = introduction()
    if (entry === undefined || us === undefined || entry.begun) {
      stream.abort(
        new Error(
          'cannot authenticate the peer: the connection is closed, the handshake has already begun, or this node is not in a fleet',
        ),
      )
      return
    }
    entry.begun = true
    try {
      await settle(entry, stream, us, introduceAsListener)
    } catch (error) {
      refuse(entry, error)
    }
  }

  async function settle(
    entry: Entry,
    stream: Stream,
    us: LocalCredentials,
    exchange: typeof introduceAsDialer,
  ): Promise<void> {
    const peer = entry.peer!
    const over = frames(stream, ADMISSION_FRAME)
    const shown = await exchange(over, us, peer, certificate => assertAdmitted(entry, certificate), entry.ended.signal)
    if (entry.ended.signal.aborted) return
    void over.end()
    void over.incoming.next().catch(() => {}) // reads the end of the peer's side, which frees the stream
    // Check again, in case the peer was revoked during the exchange.
    assertAdmitted(entry, shown.certificate)
    liftInputLimit(entry.connection)
    const guard = guardOf(stream)
    let heardAt = performance.now()
    const onBytes = (): void => {
      heardAt = performance.now()
      heard(peer)
    }
    guard?.admit(onBytes)
    beatShortcut.get(entry.connection)?.listen(onBytes)
    admitted.admit(entry, peer, shown, guard, () => heardAt)
  }

  function assertAdmitted({ peer, connection }: Entry, certificate: Uint8Array): void {
    const verdict = admission.judge(peer!, certificate, connection.direction === 'outbound')
    if (verdict.admitted) return
    const { admitted: _admitted, reason, ...detail } = verdict
    throw new FleetError('unauthorized', reason, { detail })
  }

  function refuse(entry: Entry, cause: unknown): void {
    if (entry.session !== undefined) return
    waiting.delete(entry)
    entry.isAbandoned = true
    const reason = cause instanceof Error ? cause.message : String(cause)
    log.debug(
      { peer: entry.peer, reason, address: entry.connection.remoteAddr.toString() },
      'closing a peer connection that was not admitted',
    )
    entry.reject(new FleetError('unauthorized', `the connection was not admitted: ${reason}`, { cause }))
    entry.connection.abort(new Error('the connection was not admitted: the fleet membership check failed'))
  }

  function reconsider(entry: Entry): void {
    if (entry.session === undefined) {
      if (entry.connection.direction === 'outbound') void introduce(entry)
      return
    }
    const { peer, certificate } = entry.session
    const verdict = introduction() && admission.judge(peer, certificate, entry.connection.direction === 'outbound')
    if (verdict?.admitted === true) return
    log.info(
      { peer, reason: verdict?.reason ?? 'this node has left the fleet' },
      'disconnecting a peer that is no longer admitted to the fleet',
    )
    entry.session.abort(new Error('the peer is no longer admitted to the fleet, or this node has left it'))
  }

  return { begin, accept, reconsider }
}

function newEntry(connection: Connection): Entry {
  let resolve!: (session: Session) => void
  let reject!: (reason: Error) => void
  const settled = new Promise<Session>((...settle) => {
    ;[resolve, reject] = settle
  })
  settled.catch(() => {}) // avoid an unhandled rejection: usually nothing awaits an unadmitted peer
  const ended = new AbortController()
  setMaxListeners(0, ended.signal) // each request and channel adds an abort listener
  return {
    connection,
    peer: nodeOf(connection),
    settled,
    ended,
    session: undefined,
    begun: false,
    isAbandoned: false,
    resolve,
    reject,
  }
}

function nodeOf(connection: Connection): NodeId | undefined {
  try {
    return parseNodeId(connection.remotePeer.toString())
  } catch {
    return undefined
  }
}
