import { hash } from 'node:crypto'
import { type BigIntStats, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'

/** The source files that a copy is known to equal, as 64-bit hashes of their paths, inodes, sizes and times. */
export class KnownFiles {
  private before: BigUint64Array
  private next = new BigUint64Array(1024)
  private count = 0

  /** `file` keeps the list between processes. It is absent during a pass, so an interrupted pass leaves none. */
  constructor(private readonly file: string | undefined) {
    this.before = file === undefined ? new BigUint64Array() : load(file)
  }

  static keyOf(path: Buffer, { dev, ino, size, mtimeNs, ctimeNs }: BigIntStats): bigint {
    const text = `${dev} ${ino} ${size} ${mtimeNs} ${ctimeNs} ${path.toString('latin1')}`
    return BigInt(`0x${hash('sha256', text).slice(0, 16)}`)
  }

  begin(): void {
    if (this.file !== undefined) rmSync(this.file, { force: true })
  }

  has(key: bigint): boolean {
    let [low, high] = [0, this.before.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.before[middle]! < key) low = middle + 1
      else high = middle
    }
    return this.before[low] === key
  }

  add(key: bigint): void {
    if (this.count === this.next.length) {
      const larger = new BigUint64Array(2 * this.count)
      larger.set(this.next)
      this.next = larger
    }
    this.next[this.count++] = key
  }

  end(): void {
    this.before = this.next.slice(0, this.count).sort()
    this.count = 0
    if (this.file === undefined) return
    writeFileSync(`${this.file}~new`, Buffer.concat([bootMark(), Buffer.from(this.before.buffer)]))
    renameSync(`${this.file}~new`, this.file)
  }
}

/** A copy is not synced to disk, so its list holds only until the host restarts. */
const bootMark = (): Buffer => hash('sha256', readFileSync('/proc/sys/kernel/random/boot_id'), 'buffer')

function load(file: string): BigUint64Array {
  try {
    const [stored, mark] = [readFileSync(file), bootMark()]
    const keys = stored.subarray(0, mark.length).equals(mark) ? stored.subarray(mark.length) : []
    return new BigUint64Array(Uint8Array.from(keys).buffer)
  } catch {
    return new BigUint64Array()
  }
}
