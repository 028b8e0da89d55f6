import type { Connection } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import type { Libp2p } from 'libp2p'
import { type Address, LIMITS, type NodeId } from '../../../protocol/index.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { pause, timeLimit, untilAborted } from '../../base/time-limit.ts'
import { addressOf, type Endpoint } from '../addresses/address.ts'
import { type FindEndpoints, inDialOrder } from '../addresses/peer-endpoints.ts'
import { tcpProbe } from '../addresses/tcp-probe.ts'
import type { Session, Sessions } from '../admission/sessions.ts'
import { DialError, type DialFailure } from '../network.ts'
import { parseRelayed, type RelayedAddress } from '../relay/index.ts'

/** The timeout for a TCP probe. A host is still dialled if the probe times out. */
const TCP_PROBE_TIMEOUT_MS = 1_500
/** Delay before trying the next address (Happy Eyeballs, RFC 8305, section 5). */
const ATTEMPT_DELAY_MS = 250
/** How long relayed attempts are delayed while a direct handshake to an open port is in progress. */
const HANDSHAKE_GRACE_MS = 3_000

interface Dialer {
  readonly libp2p: Libp2p
  readonly sessions: Sessions
  readonly endpointsOf: FindEndpoints
  /** Connects to a node through a relay. Undefined when relaying is off. */
  readonly through: ((node: NodeId, via: RelayedAddress, signal: AbortSignal) => Promise<Connection>) | undefined
}

/**
 * Connects to the first of `addresses` that answers and resolves once the peer is admitted. If `node` is given, any
 * other peer is rejected. Attempts are staggered, with relays last. Rejects with DialError.
 */
export async function dial(
  dialer: Dialer,
  node: NodeId | undefined,
  addresses: readonly Address[],
  signal: AbortSignal,
): Promise<Session> {
  const given = addresses.slice(0, LIMITS.addresses)
  const found = await untilCancelled(dialer.endpointsOf(given), signal)
  const endpoints = inDialOrder(found)
  const relays =
    node === undefined || dialer.through === undefined ? [] : given.flatMap(each => parseRelayed(each) ?? [])
  if (endpoints.length + relays.length === 0) {
    const why = addresses.length === 0 ? 'no address is known' : `none of ${addresses.join(', ')} can be used`
    const rule = found.skipped.length === 0 ? '' : ` (${found.skipped.join('; ')})`
    throw new DialError(
      found.includedSelf ? 'stranger' : 'unreachable',
      `cannot dial ${node ?? 'the peer'}: ${why}${rule}`,
    )
  }
  const race = new AbortController()
  const abort = () => race.abort()
  signal.addEventListener('abort', abort, { once: true })
  try {
    await yieldIfBusy()
    if (signal.aborted) throw new DialError('aborted', 'the dial was cancelled')
    const direct: Promise<Session>[] = []
    let relaysMayStart: Promise<void> | undefined
    return await firstOf([
      ...endpoints.map(endpoint => () => {
        const session = attempt(dialer, node, directly(dialer, endpoint), race.signal)
        direct.push(session)
        return node === undefined || found.certain.includes(endpoint) ? session : session.catch(inconclusive)
      }),
      ...relays.map(via => async () => {
        relaysMayStart ??= awaitHandshakes(found.certain, direct, race.signal)
        await relaysMayStart
        race.signal.throwIfAborted()
        return attempt(dialer, node, relayed(dialer, node!, via), race.signal)
      }),
    ])
  } catch (error) {
    if (signal.aborted) throw new DialError('aborted', 'the dial was cancelled', { cause: error })
    // A refused connection does not prove that a relayed node is down. On the local network, that node's private
    // address may belong to a different host.
    if (relays.length > 0 && error instanceof DialError && error.failure === 'refused')
      throw new DialError('unreachable', error.message, { cause: error })
    throw error
  } finally {
    signal.removeEventListener('abort', abort)
    race.abort()
  }
}

/**
 * Gives direct dials more time if the peer's port is open. Otherwise a dial through a relay could finish first when two
 * hosts at one site are busy, and all their traffic would then leave the site and come back.
 */
async function awaitHandshakes(
  endpoints: readonly Endpoint[],
  attempts: readonly Promise<Session>[],
  race: AbortSignal,
): Promise<void> {
  if (endpoints.length === 0) return
  // Resolves when all direct attempts have failed. If one succeeds, this waits instead until `race` is aborted, for at
  // most HANDSHAKE_GRACE_MS.
  const allFailed = Promise.any(attempts).then(
    () => pause(HANDSHAKE_GRACE_MS, race),
    () => undefined,
  )
  const port = await Promise.race([allFailed, tcpProbe(endpoints, ATTEMPT_DELAY_MS)])
  if (port === 'open') await Promise.race([allFailed, pause(HANDSHAKE_GRACE_MS, race)])
}

/**
 * Rethrows a dial failure as `unreachable`, so that it is not taken as evidence that the peer is down. Used for
 * addresses that may belong to another host.
 */
function inconclusive(error: Error): never {
  throw new DialError('unreachable', error.message, { cause: error })
}

/** Runs staggered attempts, starting the next after a delay or a failure. The first success wins. */
function firstOf(attempts: readonly (() => Promise<Session>)[]): Promise<Session> {
  return new Promise((resolve, reject) => {
    const failures: DialError[] = []
    let next = 0
    let timer: NodeJS.Timeout | undefined
    const start = () => {
      clearTimeout(timer)
      const run = attempts[next++]
      if (run === undefined) return
      timer = setTimeout(start, ATTEMPT_DELAY_MS)
      run().then(
        session => {
          clearTimeout(timer)
          next = attempts.length
          resolve(session)
        },
        error => {
          failures.push(toDialError(error))
          if (failures.length === attempts.length) reject(verdict(failures))
          else start()
        },
      )
    }
    start()
  })
}

/**
 * Combines the failures of several addresses. A timeout outranks a refusal, because the process may be alive at the
 * address that timed out.
 */
function verdict(failures: readonly DialError[]): DialError {
  const order: readonly DialFailure[] = ['stranger', 'timeout', 'aborted', 'refused', 'unreachable']
  const worst = order.find(failure => failures.some(error => error.failure === failure)) ?? 'unreachable'
  const message = [...new Set(failures.map(error => error.message))].join('; ')
  return new DialError(worst, message, { cause: failures.find(error => error.failure === worst) })
}

/** One route to a peer, direct or relayed. */
interface Route {
  readonly address: Address
  connect(signal: AbortSignal): Promise<Connection>
}

function directly({ libp2p }: Pick<Dialer, 'libp2p'>, endpoint: Endpoint): Route {
  const address = addressOf(endpoint)
  // The peer id is left out, or libp2p would merge dials to the same peer and run them in sequence.
  return { address, connect: signal => libp2p.dial(multiaddr(address), { signal, force: true }) }
}

function relayed({ through }: Dialer, node: NodeId, via: RelayedAddress): Route {
  return { address: via.at, connect: signal => through!(node, via, signal) }
}

async function attempt(
  { sessions }: Dialer,
  node: NodeId | undefined,
  { address, connect }: Route,
  race: AbortSignal,
): Promise<Session> {
  const limit = timeLimit(LIMITS.admission)
  const signal = AbortSignal.any([race, limit])
  let connection: Connection | undefined
  try {
    connection = await connect(signal)
    const peer = connection.remotePeer.toString()
    if (node !== undefined && peer !== node) throw new DialError('stranger', `${address} is ${peer}, not ${node}`)
    const [older] = sessions.of(peer as NodeId)
    if (older !== undefined) {
      if (older.connection !== connection) void connection.close().catch(() => {})
      return older
    }
    return await untilCancelled(sessions.admitted(connection), signal)
  } catch (error) {
    if (connection !== undefined) sessions.abandon(connection)
    if (limit.aborted) throw new DialError('timeout', `${address} did not answer in ${LIMITS.admission / 1000} s`)
    throw toDialError(error, address)
  }
}

/**
 * Checks whether `node` can be dialled at one of `addresses`, ignoring existing connections. A TCP probe is enough for
 * the address that the node connects from (`observed`). Other addresses need a full handshake, to verify which node
 * answers there. Never rejects.
 */
export async function canDialBack(
  dialer: Pick<Dialer, 'libp2p' | 'endpointsOf'>,
  node: NodeId,
  addresses: readonly Address[],
  observed: string | undefined,
  signal: AbortSignal,
): Promise<boolean> {
  const endpoints = inDialOrder(await dialer.endpointsOf(addresses))
  const own = endpoints.filter(({ host }) => host === observed)
  if (own.length > 0 && (await tcpProbe(own, TCP_PROBE_TIMEOUT_MS)) === 'open') return true
  const found = endpoints.map(async endpoint => {
    const connection = await directly(dialer, endpoint).connect(signal)
    connection.abort(new Error('reachability check finished'))
    if (connection.remotePeer.toString() !== node) throw new Error('a different node answers at this address')
  })
  return Promise.any(found).then(
    () => true,
    () => false,
  )
}

/** Rejects with DialError `aborted` when `signal` aborts. The promise itself is not cancelled. */
export const untilCancelled = <T>(promise: Promise<T>, signal: AbortSignal): Promise<T> =>
  untilAborted(promise, signal, () => new DialError('aborted', 'the dial was cancelled'))

function toDialError(error: unknown, address?: Address): DialError {
  if (error instanceof DialError) return error
  const where = address === undefined ? '' : `${address} `
  const codes = [...chain(error)].map(link => link.code ?? link.name)
  const has = (...wanted: string[]) => codes.some(code => code !== undefined && wanted.includes(code))
  const message = error instanceof Error ? error.message : String(error)
  const options = { cause: error }
  if (has('ECONNREFUSED')) return new DialError('refused', `${where}refused the connection`, options)
  if (has('TimeoutError', 'ETIMEDOUT')) return new DialError('timeout', `${where}did not answer`, options)
  if (has('AbortError', 'ABORT_ERR')) return new DialError('aborted', `${where}dial was cancelled`, options)
  if (has('unauthorized', 'EncryptionFailedError', 'InvalidPeerIdError', 'UnsupportedProtocolError'))
    return new DialError('stranger', `${where}is not a member of this fleet: ${message}`, options)
  return new DialError('unreachable', `${where}cannot be reached: ${message}`, options)
}

/** Yields an error, its causes and its aggregated errors. */
function* chain(error: unknown): Iterable<{ code?: string; name?: string }> {
  if (!(error instanceof Error)) return
  yield error as { code?: string; name?: string }
  yield* chain(error.cause)
  if (error instanceof AggregateError) for (const part of error.errors) yield* chain(part)
}
