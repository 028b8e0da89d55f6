import { Socket } from 'node:net'
import type { MultiaddrConnection } from '@libp2p/interface'
import { TOPICS } from './gossip.ts'
import type { NetworkTraffic, Topic } from './network.ts'

/** Counts what passes through a network. */
export class TrafficMeter {
  readonly #open = new Set<Socket>()
  /** The bytes of the sockets that have closed. */
  readonly #closed = { sentBytes: 0, receivedBytes: 0 }
  readonly #heard = new Map<Topic, number>(TOPICS.map(topic => [topic, 0]))
  readonly #requests = new Map<string, number>()
  #connections = 0

  /** Call before anything wraps the connection's socket. A relayed one has none, and its bytes count on the relay's. */
  connected({ source }: MultiaddrConnection): void {
    this.#connections += 1
    if (!(source instanceof Socket) || source.closed) return
    this.#open.add(source)
    source.once('close', () => {
      this.#open.delete(source)
      this.#closed.sentBytes += source.bytesWritten
      this.#closed.receivedBytes += source.bytesRead
    })
  }

  heard(topic: Topic): void {
    this.#heard.set(topic, (this.#heard.get(topic) ?? 0) + 1)
  }

  /** Peers serve what this node serves. A counter must start at zero, or Prometheus misses its first increase. */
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
