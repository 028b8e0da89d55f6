import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { extract, type Header } from 'tar-stream'
import { type Warnings, warnOfAttributes } from '../../../protocol/tree/index.ts'
import { type Listing, MemberError } from './archive-listing.ts'
import type { Spool } from './spool.ts'

const BLOCK = 512
const CHECKSUM = { from: 148, to: 156 }

/** A tar header with the extra fields that tar-stream sets when it parses an archive. */
type ReadHeader = Header & { readonly byteOffset: number; readonly pax: Record<string, string> | null }

/** The state shared while unpacking an archive: `listing` collects the entries, and `spool` stores their content. */
export interface Unpacking {
  readonly listing: Listing
  readonly spool: Spool
  readonly warnings: Warnings
  readonly signal: AbortSignal
}

/** Detects a tar archive by the checksum of its first header, since the oldest format has no magic number. */
export function isTar(head: Buffer): boolean {
  if (head.byteLength < BLOCK) return false
  const block = Buffer.from(head.subarray(0, BLOCK))
  const recorded = Number.parseInt(block.toString('latin1', CHECKSUM.from, CHECKSUM.to), 8)
  return block.fill(' ', CHECKSUM.from, CHECKSUM.to).reduce((sum, byte) => sum + byte, 0) === recorded
}

export async function readTar(content: AsyncIterable<Uint8Array>, unpacking: Unpacking): Promise<void> {
  const tar = extract({ allowUnknownFormat: true } as object)
  let total = 0
  let tail = Buffer.alloc(0)
  async function* counted(): AsyncGenerator<Uint8Array> {
    for await (const piece of content) {
      unpacking.signal.throwIfAborted()
      total += piece.byteLength
      tail = Buffer.concat([tail, piece.subarray(-BLOCK)]).subarray(-BLOCK)
      if (piece.byteLength > 0) yield piece
    }
  }
  const feeding = pipeline(counted(), tar as unknown as Writable)
  feeding.catch(error => tar.destroy(error as Error))
  let end = 0
  try {
    for await (const member of tar) {
      const header = member.header as ReadHeader
      await addMember(header, member as AsyncIterable<Uint8Array>, unpacking)
      member.resume()
      end = header.byteOffset + Math.ceil((header.size ?? 0) / BLOCK) * BLOCK
    }
    await feeding
  } finally {
    tar.destroy()
  }
  // Check for the end marker, because the parser accepts an archive that is truncated between two entries.
  if (total < end + BLOCK || tail.some(byte => byte !== 0)) throw new Error('the end-of-archive marker is missing')
}

async function addMember(
  header: ReadHeader,
  content: AsyncIterable<Uint8Array>,
  { listing, spool, warnings }: Unpacking,
): Promise<void> {
  const { name, type, mode = 0o644 } = header
  const pax = header.pax ?? {}
  const target = header.linkname ?? ''
  if (Object.keys(pax).some(key => key.startsWith('GNU.sparse.')))
    throw new MemberError(pax['GNU.sparse.name'] ?? name, 'is a sparse file; recreate the archive without --sparse')
  if (type === 'directory') return listing.add(name, { type, mode })
  if (type === 'link') return listing.addHardLink(name, target)
  if (type === 'symlink') {
    if (target.includes('\ufffd')) throw new MemberError(name, 'is a link whose target is not valid UTF-8')
    return listing.add(name, { type, target })
  }
  if (type === 'fifo') return listing.addSpecial(name, 'a named pipe')
  if (type === 'block-device' || type === 'character-device') return listing.addSpecial(name, 'a device')
  if (type !== 'file' && type !== 'contiguous-file')
    throw new MemberError(
      name,
      'is of a type that is not supported, such as a sparse file; recreate the archive without this entry',
    )
  listing.expectFile(name, header.size ?? 0)
  if (listing.isKept(name)) warnOfAttributes(name, Object.keys(pax), warnings)
  // Prefer the exact PAX mtime, because some archivers round the mtime in the tar header. Drop the fraction of a
  // second, as Python does when checking whether cached bytecode matches the source file.
  const mtimeSeconds = Math.floor(Number(pax.mtime ?? (header.mtime?.getTime() ?? 0) / 1000)) || 0
  listing.add(name, { type: 'file', mode, mtimeSeconds, ...(await spool.append(content)) })
}
