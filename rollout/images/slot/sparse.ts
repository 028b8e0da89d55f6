import { ftruncateSync, writeSync } from 'node:fs'

const BLOCK = 4096
const ZEROS = Buffer.alloc(BLOCK)

/** Fills a new file, and leaves a hole for each block of zeros. */
export class SparseWriter {
  #size = 0
  #written = 0

  constructor(private readonly file: number) {}

  append(piece: Buffer): void {
    let from = 0
    for (let at = 0; at < piece.byteLength;) {
      const end = Math.min(piece.byteLength, at + BLOCK - ((this.#size + at) % BLOCK))
      if (piece[at] === 0 && piece.compare(ZEROS, 0, end - at, at, end) === 0) {
        this.#write(piece, from, at)
        from = end
      }
      at = end
    }
    this.#write(piece, from, piece.byteLength)
    this.#size += piece.byteLength
  }

  finish(): void {
    if (this.#written < this.#size) ftruncateSync(this.file, this.#size)
  }

  #write(piece: Buffer, from: number, to: number): void {
    for (let at = from; at < to; this.#written = this.#size + at)
      at += writeSync(this.file, piece, at, to - at, this.#size + at)
  }
}
