import { Duplex } from 'node:stream'
import {
  assertMaySignRun,
  assertMayStartRun,
  assertNotFromTheFuture,
  DATA_ORDER,
  type DataAction,
  type Digest,
  describeResult,
  FleetError,
  grantsOf,
  LIMITS,
  type Manifest,
  type Millis,
  type NodeId,
  open,
  type PublicKey,
  RUN_ORDER,
  type RunOrder,
  type Statement,
  signaturesMissing,
  toFleetError,
} from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { AppData } from '../../data/index.ts'
import type { Tasks } from '../../host/drivers/index.ts'
import type { Channel, Network } from '../../network/index.ts'
import type { AppIsolation } from '../apps/isolation.ts'
import type { Consents } from '../layer/consents.ts'
import type { LayerSet } from '../layer/layer-set.ts'
import { type StartCommand, type StartData, serveSession } from './session.ts'
import { openUsedOrders } from './used-orders.ts'

const SERVICE = 'run'
const CONNECT_TIMEOUT_MS = 10_000
/**
 * Splits long text into pieces that fit an audit entry. The pattern uses half the length limit, because each character
 * that it matches may take two UTF-16 code units.
 */
const AUDIT_TEXT = new RegExp(`.{1,${LIMITS.reason / 2}}`, 'gsu')
/** The orders that change and reveal no data, and so need no consent in a protected group. */
const HARMLESS: readonly DataAction['type'][] = ['snapshot', 'prepare', 'list-offsite']
const MAX_SESSIONS = 32
/** The maximum number of sessions per peer, so that one peer's pending handshakes cannot use up MAX_SESSIONS. */
const MAX_SESSIONS_PER_PEER = 16

/** The sessions of `fleetctl run` and `fleetctl data`: served by this host, or relayed to another. */
export interface OneOffs {
  /**
   * Connects to a host, and returns a function that pipes a client's stream to that host. Throws `unavailable` or
   * `timeout`.
   */
  connect(node: NodeId): Promise<(client: Duplex) => void>
}

export interface OneOffsInit {
  /** A network that can also reach members that are not direct neighbours. */
  readonly network: Network
  readonly layers: Pick<LayerSet, 'drivers'>
  readonly consents: Pick<Consents, 'demand'>
  readonly isolation: Pick<AppIsolation, 'assertMayEnter'>
  readonly data: Pick<AppData, 'order'>
  readonly manifestOf: (image: Digest) => Manifest | undefined
  readonly redact: (text: string) => string
}

interface AcceptedRun {
  readonly tasks: Tasks
  /** Throws `unauthorized` if the current policy no longer lets the caller run the command. */
  readonly assertStillAllowed: () => void
}

export async function createOneOffs(node: NodeContext, init: OneOffsInit): Promise<OneOffs> {
  const { dataDir, trust, audit, latest, log } = node
  const { network, layers, consents } = init
  const use = await openUsedOrders(dataDir, wallClock)
  const sessions: NodeId[] = []
  /** One callback per running command, which rechecks its caller's authorization when the policy changes. */
  const rechecks = new Set<() => void>()
  node.documents.onPolicyChange(() => {
    for (const recheck of rechecks) recheck()
  })

  function assertFresh(order: Statement<{ readonly notAfter: Millis }>, what: string): void {
    assertNotFromTheFuture(order, wallClock())
    if (latest() > order.body.notAfter)
      throw new FleetError(
        'refused',
        `cannot ${what}: the signed request expired on ${new Date(order.body.notAfter).toISOString()}; check the clocks, or sign it again`,
      )
  }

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
      assertFresh(order, 'carry out the order')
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

  /** Validates a run order. Throws unless this host may execute the order now. */
  function validate(order: Statement<RunOrder>, caller: PublicKey | undefined): AcceptedRun {
    const { app, group, image } = order.body
    if (order.body.node !== network.self || group !== node.labels().group)
      throw new FleetError('refused', 'cannot run the one-off command: it is addressed to a different host or group')
    const driver = layers.drivers.get(app)
    const manifest = driver?.current().digest === image ? init.manifestOf(image) : undefined
    if (manifest === undefined)
      throw new FleetError(
        'conflict',
        `the host is not currently running release ${image.slice(0, 12)} of ${app}; try again`,
      )
    assertMayStartRun(trust.demand().policy, order, caller, manifest)
    if (driver?.tasks?.settingsOf(image) === undefined)
      throw new FleetError(
        'refused',
        `cannot run a one-off command: layer ${app} on this host is not running an app deployed with "fleetctl deploy"`,
      )
    assertFresh(order, 'run the one-off command')
    consents.demand()
    return {
      tasks: driver.tasks,
      assertStillAllowed: () => assertMaySignRun(trust.demand().policy, caller!, order.body, manifest),
    }
  }

  async function accept(bytes: Uint8Array, caller: PublicKey | undefined): Promise<[Statement<RunOrder>, AcceptedRun]> {
    try {
      const order = open(RUN_ORDER, trust.demand().fleet, bytes)
      const run = validate(order, caller)
      const { policy } = trust.demand()
      if (signaturesMissing(policy, order) > 0)
        for (const { key } of grantsOf(policy, order.signers)) await init.isolation.assertMayEnter(order.body.app, key)
      await use(order)
      return [order, run]
    } catch (error) {
      const { code, message } = toFleetError(error)
      const text = `a one-off command was refused: ${message}`
      audit.note({ kind: 'run-refused', subject: 'run', by: caller ?? '', text, detail: { code }, outsider: true })
      throw error
    }
  }

  const start: StartCommand = async (bytes, caller, terminal) => {
    const [{ id, signers, body }, { tasks, assertStillAllowed }] = await accept(bytes, caller)
    const { app, image, command } = body
    const entry = {
      kind: 'run',
      subject: app,
      by: signers.join(' '),
      detail: { layer: app, image, order: id },
    } as const
    const note = (whole: string): void => {
      for (const [text] of whole.matchAll(AUDIT_TEXT)) audit.note({ ...entry, text })
    }
    note(`starting a one-off command in ${app}: ${JSON.stringify(command.map(init.redact))}`)
    const task = await tasks.attach(image, command, terminal).catch(error => {
      note(`the one-off command in ${app} could not start`)
      throw error
    })
    const recheck = (): void => {
      try {
        assertStillAllowed()
      } catch {
        rechecks.delete(recheck)
        note(`stopping the one-off command in ${app}: the policy no longer allows the caller's key to run it`)
        task.stop()
      }
    }
    rechecks.add(recheck)
    // The policy may have changed while the command was starting.
    recheck()
    void task.result.then(result => {
      rechecks.delete(recheck)
      if (result !== undefined) note(`the one-off command in ${app} ${describeResult(result)}`)
    })
    return task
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
