import { createReadStream, createWriteStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'

// A Debian package is an ar archive whose member data.tar.* holds the files: deb(5), ar(5).

const MAGIC = '!<arch>\n'
const HEADER_BYTES = 60
const SIZE_FIELD = { from: 48, to: 58 }
/** The maximum number of ar members to scan. A package has three, and a few more if it is signed. */
const MAX_MEMBERS = 16

export const isDeb = (head: Buffer): boolean => head.toString('latin1').startsWith(`${MAGIC}debian-binary`)

/** Copies the package's data.tar.* member, which holds the files to install, to `destination`. */
export async function extractDataArchive(deb: string, destination: string, signal: AbortSignal): Promise<void> {
  await pipeline(createReadStream(deb, await findData(deb)), createWriteStream(destination), { signal })
}

async function findData(deb: string): Promise<{ start: number; end: number }> {
  const file = await open(deb)
  try {
    const total = (await file.stat()).size
    for (let at = MAGIC.length, count = 0; count < MAX_MEMBERS; count++) {
      const { buffer } = await file.read(Buffer.alloc(HEADER_BYTES), 0, HEADER_BYTES, at)
      const header = buffer.toString('latin1')
      const size = Number.parseInt(header.slice(SIZE_FIELD.from, SIZE_FIELD.to), 10)
      const start = at + HEADER_BYTES
      if (!(size > 0) || start + size > total) break
      if (header.startsWith('data.tar')) return { start, end: start + size - 1 }
      at = start + size + (size % 2)
    }
    throw new Error("the package's data archive (data.tar) is missing or truncated")
  } finally {
    await file.close()
  }
}
