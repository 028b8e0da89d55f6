import type { Socket } from 'node:net'
import type { MultiaddrConnection } from '@libp2p/interface'
import { TOPICS } from '../gossip/gossip.ts'
import type { NetworkTraffic, Topic } from '../network.ts'
import { socketOf } from './patches/index.ts'

/** Counts a network's bytes, connections, gossip messages and requests. */
export class TrafficMeter {
  readonly #open = new Set<Socket>()
  /** The total bytes transferred by sockets that have since closed. */
  readonly #closed = { sentBytes: 0, receivedBytes: 0 }
  readonly #heard = new Map<Topic, number>(TOPICS.map(topic => [topic, 0]))
  readonly #requests = new Map<string, number>()
  #connections = 0

  /**
   * Counts a new connection and tracks its bytes. Call before anything wraps its socket. A relayed connection has no
   * socket, so its bytes are counted on the connection to the relay.
   */
  connected(connection: MultiaddrConnection): void {
    this.#connections += 1
    const socket = socketOf(connection)
    if (socket === undefined || socket.closed) return
    this.#open.add(socket)
    socket.once('close', () => {
      this.#open.delete(socket)
      this.#closed.sentBytes += socket.bytesWritten
      this.#closed.receivedBytes += socket.bytesRead
    })
  }

  heard(topic: Topic): void {
    this.#heard.set(topic, (this.#heard.get(topic) ?? 0) + 1)
  }

  /**
   * Initializes the counter of requests sent to a service to zero, so that Prometheus sees the first increase. The
   * service names are known in advance because peers serve the same services as this node.
   */
  addService(service: string): void {
    if (!this.#requests.has(service)) this.#requests.set(service, 0)
  }

  requested(service: string): void {
    this.#requests.set(service, (this.#requests.get(service) ?? 0) + 1)
  }

  read(): NetworkTraffic {
    let { sentBytes, receivedBytes } = this.#closed
    for (const socket of this.#open) {
      sentBytes += socket.bytesWritten
      receivedBytes += socket.bytesRead
    }
    return {
      sentBytes,
      receivedBytes,
      connections: this.#connections,
      heard: new Map(this.#heard),
      requests: new Map(this.#requests),
    }
  }
}
