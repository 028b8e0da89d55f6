import { Duplex } from 'node:stream'
import { DATA_ORDER, type DataAction, FleetError, type NodeId, open, toFleetError } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { AppData } from '../../data/index.ts'
import type { Channel, Network } from '../../network/index.ts'
import { type CommandsInit, commandStarter } from './commands.ts'
import { type StartData, serveSession } from './session.ts'
import { assertFresh, openUsedOrders } from './used-orders.ts'

const SERVICE = 'run'
const CONNECT_TIMEOUT_MS = 10_000
/** The orders that change and reveal no data, and so need no consent in a protected group. */
const HARMLESS: readonly DataAction['type'][] = ['snapshot', 'prepare', 'list-offsite']
const MAX_SESSIONS = 32
/** The maximum number of sessions per peer, so that one peer's pending handshakes cannot use up MAX_SESSIONS. */
const MAX_SESSIONS_PER_PEER = 16

/** The sessions of `fleetctl run`, `exec`, `jobs run` and `data`: served by this host, or relayed to another. */
export interface OneOffs {
  /**
   * Connects to a host, and returns a function that pipes a client's stream to that host. Throws `unavailable` or
   * `timeout`.
   */
  connect(node: NodeId): Promise<(client: Duplex) => void>
}

export interface OneOffsInit extends CommandsInit {
  /** A network that can also reach members that are not direct neighbours. */
  readonly network: Network
  readonly data: Pick<AppData, 'order'>
}

export async function createOneOffs(node: NodeContext, init: OneOffsInit): Promise<OneOffs> {
  const { dataDir, trust, audit, latest, log } = node
  const { network, consents } = init
  const use = await openUsedOrders(dataDir, wallClock)
  const sessions: NodeId[] = []
  const start = commandStarter(node, init, use)

  const startData: StartData = async (bytes, caller, client) => {
    let run: ReturnType<AppData['order']>
    try {
      const order = open(DATA_ORDER, trust.demand().fleet, bytes)
      if (order.body.node !== network.self || order.body.group !== node.labels().group)
        throw new FleetError('refused', 'the order is addressed to a different host or group')
      if (caller === undefined || !order.signers.includes(caller))
        throw new FleetError('unauthorized', "the caller's key did not sign this order, so it may be a replay")
      run = init.data.order(order, caller, client)
      run.assertAllowed()
      assertFresh(order, latest(), 'carry out the order')
      if (!HARMLESS.includes(order.body.action.type)) consents.demand()
      await use(order)
    } catch (error) {
      const { code, message } = toFleetError(error)
      const text = `an order about data was refused: ${message}`
      audit.note({ kind: 'data-refused', subject: 'data', by: caller ?? '', text, detail: { code }, outsider: true })
      throw error
    }
    return run.carryOut()
  }

  function serve(peer: NodeId, stream: Duplex): void {
    const isFull =
      sessions.length >= MAX_SESSIONS || sessions.filter(each => each === peer).length >= MAX_SESSIONS_PER_PEER
    if (isFull) {
      log.warn(
        { peer },
        `refused a one-off command: the session limit for this host or peer is reached (${sessions.length} sessions open)`,
      )
      return void stream.destroy()
    }
    sessions.push(peer)
    serveSession(stream, dataDir.key, start, startData)
      .catch(error => log.debug({ err: error, peer }, 'the session of a one-off command ended unexpectedly'))
      .finally(() => sessions.splice(sessions.indexOf(peer), 1))
  }

  network.acceptChannels(SERVICE, channel => serve(channel.peer, streamOf(channel, 'host')))
  return {
    async connect(peer) {
      if (peer === network.self) return client => serve(peer, client)
      const channel = await network.openChannel(peer, SERVICE, { signal: timeLimit(CONNECT_TIMEOUT_MS) })
      const host = streamOf(channel, 'relay')
      return client => relay(client, host)
    },
  }
}

function relay(client: Duplex, host: Duplex): void {
  if (client.destroyed) return void host.destroy()
  client.pipe(host).pipe(client)
  client.once('close', () => host.destroy())
  // End the stream and discard further input, so that a client that is still writing gets the host's last message.
  host.once('close', () => client.end().resume())
}

/**
 * Wraps a channel as a duplex stream, either on the `host` that runs the command or on the `relay` that the client
 * connects to.
 * If the command ignores its input, the host stops reading and would never see a normal end of stream. The relay
 * therefore closes by resetting the channel, and the host closes as soon as a write fails. The relay keeps reading
 * after a failed write, because the host's last frames may still be unread.
 */
function streamOf(channel: Channel, side: 'host' | 'relay'): Duplex {
  const frames = channel.frames[Symbol.asyncIterator]()
  const close = (): void => channel.close({ discard: side === 'relay' })
  const stream = new Duplex({
    allowHalfOpen: false,
    read() {
      frames.next().then(
        ({ done, value }) => this.push(done === true || value.byteLength === 0 ? null : value),
        error => this.destroy(error),
      )
    },
    write: (chunk: Buffer, _encoding, done) =>
      void channel.send(chunk).then(
        () => done(),
        error => done(side === 'host' ? error : null),
      ),
    destroy(error, done) {
      close()
      done(error)
    },
    final(done) {
      close()
      done()
    },
  })
  // Ignore errors: callers detect a failure through the `close` event.
  return stream.on('error', () => undefined)
}
