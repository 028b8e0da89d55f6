import './patches/ed25519-only.ts'
import type { Socket } from 'node:net'
import { privateKeyFromRaw } from '@libp2p/crypto/keys'
import type { MultiaddrConnection, Transport } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2p, type Libp2pInit } from 'libp2p'
import type { Logger } from 'pino'
import { FleetError, type KeyPair, LIMITS } from '../../../protocol/index.ts'
import { type Endpoint, endpointOf, isLocalHost, parseAddress } from '../addresses/address.ts'
import { limitedEncrypter, limitedProtector } from '../admission/unadmitted.ts'
import { sharedPort } from '../bulk/port-multiplexer.ts'
import { directNoise, rawSocketProtector } from './encryption.ts'
import { guardedYamux } from './muxer.ts'
import { skipPeerStoreUpdates } from './patches/index.ts'
import { silentLogger } from './silent-logger.ts'

export interface NodeOptions {
  readonly key: KeyPair
  readonly lanOnly: boolean
  /** Called with each new connection, before any byte of it is read. */
  readonly onConnection?: (connection: MultiaddrConnection) => void
}

/** The components that libp2p passes to its transports and services. */
export type NodeComponents = Parameters<NonNullable<Libp2pInit['transports']>[number]>[0]

export interface Libp2pNode {
  readonly libp2p: Libp2p
  readonly components: NodeComponents
}

/** How long a connection may be silent. This outlasts two keepalives of a metered host. */
const SILENCE_MS = 10 * 60_000
const INACTIVITY = { inboundSocketInactivityTimeout: SILENCE_MS, outboundSocketInactivityTimeout: SILENCE_MS }

/**
 * Starts a passive libp2p node (no identify, pings, automatic dials or peer store) that is not yet listening.
 * Connections that start with a TLS handshake go to `onTls`.
 */
export async function createNode(options: NodeOptions, onTls: (socket: Socket) => void): Promise<Libp2pNode> {
  const { key, lanOnly, onConnection } = options
  const protect = (connection: MultiaddrConnection): Promise<MultiaddrConnection> => {
    onConnection?.(connection)
    return rawSocketProtector().protect(connection)
  }
  const denied = (address: Multiaddr) => lanOnly && !isLocalHost(address.nodeAddress().address)
  let components: NodeComponents | undefined
  const libp2p = await createLibp2p({
    privateKey: privateKeyFromRaw(Buffer.concat([key.seed, Buffer.from(key.publicKey, 'hex')])),
    logger: silentLogger,
    nodeInfo: { name: 'fleetd' },
    transports: [
      given => {
        components = given
        return sharedPort(withConnectTimeout(tcp(INACTIVITY)(given)), onTls)
      },
    ],
    connectionProtector: () => limitedProtector({ protect }),
    connectionEncrypters: [given => limitedEncrypter(directNoise()(given))],
    streamMuxers: [guardedYamux()],
    connectionMonitor: { enabled: false },
    connectionGater: {
      denyDialMultiaddr: denied,
      denyInboundConnection: (connection: MultiaddrConnection) => denied(connection.remoteAddr),
    },
    connectionManager: {
      maxConnections: 1024,
      // Allow many connections per address: a whole fleet behind one NAT may reconnect at once after an outage.
      inboundConnectionThreshold: 256,
      maxIncomingPendingConnections: LIMITS.arriving,
      inboundUpgradeTimeout: LIMITS.admission,
      protocolNegotiationTimeout: LIMITS.admission,
      dialTimeout: LIMITS.admission,
      reconnectRetries: 0,
    },
  })
  if (components === undefined)
    throw new FleetError(
      'internal',
      'internal error: cannot start peer networking: libp2p did not initialize its transport',
    )
  skipPeerStoreUpdates(libp2p)
  return { libp2p, components }
}

/**
 * The timeout for the TCP connect alone. Later steps depend on the peer's load, so their timeout is LIMITS.admission.
 */
const CONNECT_TIMEOUT_MS = 5_000

/** Adds a connect timeout to a transport without limiting the handshakes that follow. */
function withConnectTimeout(transport: Transport): Transport {
  const dial = transport.dial.bind(transport)
  transport.dial = async (address, options) => {
    // AbortSignal.any would leak: Node.js retains the signal while the socket listens to it, and the signal retains the
    // socket.
    const either = new AbortController()
    const given = (): void => either.abort(options.signal.reason)
    options.signal.addEventListener('abort', given, { once: true })
    if (options.signal.aborted) given()
    const late = Object.assign(new Error('the TCP connection attempt timed out'), { code: 'ETIMEDOUT' })
    const timer = setTimeout(() => either.abort(late), CONNECT_TIMEOUT_MS)
    const upgradeOutbound: typeof options.upgrader.upgradeOutbound = (connection, rest) => {
      clearTimeout(timer)
      return options.upgrader.upgradeOutbound(connection, rest)
    }
    const upgrader = Object.create(options.upgrader, { upgradeOutbound: { value: upgradeOutbound } })
    try {
      return await dial(address, { ...options, upgrader, signal: either.signal })
    } catch (error) {
      throw either.signal.reason === late ? late : error
    } finally {
      clearTimeout(timer)
      options.signal.removeEventListener('abort', given)
    }
  }
  return transport
}

/**
 * Listens on each address and returns the bound endpoints. Rejects with `unavailable` if any address fails. An IPv6
 * address that the host lacks is skipped instead, provided that another address works.
 */
export async function listen(
  node: Libp2pNode,
  addresses: readonly string[],
  log: Logger,
): Promise<readonly Endpoint[]> {
  let failure: FleetError | undefined
  const bound: Endpoint[] = []
  for (const address of addresses.map(parseAddress)) {
    const { host, port } = endpointOf(address)
    try {
      await node.components.transportManager.listen([multiaddr(address)])
      bound.push({ host, port: port === 0 ? boundPort(node) : port })
    } catch (cause) {
      const code = errnoOf(cause)
      const noFamily = host.includes(':') && (code === 'EAFNOSUPPORT' || code === 'EADDRNOTAVAIL' || code === 'EINVAL')
      failure = cannotListen({ host, port }, code, cause)
      if (!noFamily) throw failure
      log.info(
        { address: text({ host, port }), code },
        'skipping an IPv6 listen address that is not available on this host',
      )
    }
  }
  if (bound.length === 0 && failure !== undefined) throw failure
  return bound
}

/** The port that the newest listener was given. */
function boundPort(node: Libp2pNode): number {
  const [address] = node.components.transportManager.getListeners().at(-1)?.getAddrs() ?? []
  if (address === undefined) throw new FleetError('unavailable', 'this host has no network interface to listen on')
  return address.nodeAddress().port
}

function cannotListen(endpoint: Endpoint, code: string, cause: unknown): FleetError {
  const what = `cannot listen on ${text(endpoint)}`
  const why: Record<string, string> = {
    EADDRINUSE:
      'the port is taken; stop the process that uses it, or choose a different port with --listen HOST:PORT (port 0 picks a free port)',
    EACCES: 'permission denied; choose a port above 1023 with --listen HOST:PORT',
    EADDRNOTAVAIL: "this host has no such address; pass one of the host's addresses with --listen HOST:PORT",
  }
  return new FleetError('unavailable', `${what}: ${why[code] ?? code}`, { cause, detail: { code } })
}

/** Extracts the errno, which libp2p puts only in the message of a listen error. */
function errnoOf(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  return code ?? /\b(E[A-Z]{3,}[A-Z0-9]*)\b/.exec(message)?.[1] ?? message
}

function text({ host, port }: Endpoint): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}
