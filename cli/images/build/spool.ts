import { randomUUID } from 'node:crypto'
import { readSync } from 'node:fs'
import { type FileHandle, open, unlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import type { FileEntry } from '../../../protocol/tree/index.ts'

const ZEROS = Buffer.alloc(256 * 1024)

const isZeros = (piece: Uint8Array): boolean => ZEROS.subarray(0, piece.byteLength).equals(piece)

function failed(error: Error): never {
  throw new FleetError(
    (error as NodeJS.ErrnoException).code === 'ENOSPC' ? 'no-space' : 'bad-input',
    `cannot unpack the archive in ${tmpdir()}: ${error.message}; set TMPDIR to a writable directory with enough space`,
  )
}

/**
 * A temporary file that holds the content of all files in an archive, so that they can be reread in any order. Paths
 * from the archive are never used on disk. The temporary file is unlinked as soon as it is opened, so nothing is left
 * behind if the process dies.
 */
export class Spool {
  readonly #file: FileHandle
  #size = 0

  private constructor(file: FileHandle) {
    this.#file = file
  }

  static async open(): Promise<Spool> {
    const path = join(tmpdir(), `fleetctl-${randomUUID()}`)
    const file = await open(path, 'wx+', 0o600).catch(failed)
    await unlink(path)
    return new Spool(file)
  }

  async append(content: AsyncIterable<Uint8Array>): Promise<Pick<FileEntry, 'size' | 'read'>> {
    const start = this.#size
    let endsInHole = false
    for await (const piece of content) {
      // Leave runs of zeros as sparse holes, so that an archive that expands to gigabytes of zeros cannot fill the
      // disk.
      endsInHole = isZeros(piece)
      if (!endsInHole) await this.#write(piece, this.#size).catch(failed)
      this.#size += piece.byteLength
    }
    if (endsInHole) await this.#file.truncate(this.#size).catch(failed)
    const size = this.#size - start
    return { size, read: (into, position) => this.#read(into, start + position) }
  }

  async #write(piece: Uint8Array, position: number): Promise<void> {
    for (let done = 0; done < piece.byteLength;)
      done += (await this.#file.write(piece, done, piece.byteLength - done, position + done)).bytesWritten
  }

  #read(into: Uint8Array, position: number): void {
    for (let filled = 0; filled < into.byteLength;) {
      const bytes = readSync(this.#file.fd, into, filled, into.byteLength - filled, position + filled)
      if (bytes === 0) failed(new Error('the temporary file was truncated'))
      filled += bytes
    }
  }

  close(): Promise<void> {
    return this.#file.close()
  }
}
