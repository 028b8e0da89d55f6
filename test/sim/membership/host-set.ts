interface Indexed {
  readonly index: number
}

/** A set of hosts. Uses a bitset to save memory, because each of 10,000 nodes may list 5,000 others as failed. */
export class HostSet {
  size = 0
  readonly #words: Int32Array
  constructor(hosts: number) {
    this.#words = new Int32Array(Math.ceil(hosts / 32))
  }
  has({ index }: Indexed): boolean {
    return (this.#words[index >>> 5]! & (1 << (index & 31))) !== 0
  }
  /** Adds or removes a host. */
  set(host: Indexed, isIn: boolean): void {
    if (this.has(host) === isIn) return
    this.#words[host.index >>> 5]! ^= 1 << (host.index & 31)
    this.size += isIn ? 1 : -1
  }
}
