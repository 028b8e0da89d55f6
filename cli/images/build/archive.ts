import { FleetError } from '../../../protocol/index.ts'
import {
  type CredentialRules,
  type FileEntry,
  headOf,
  openTree,
  type PathSelection,
  quote,
  Warnings,
  withoutKeys,
} from '../../../protocol/tree/index.ts'
import { Listing, MemberError } from './archive-listing.ts'
import { isTar, readTar, type Unpacking } from './archive-tar.ts'
import { isZip, readZip } from './archive-zip.ts'
import type { Content } from './content.ts'
import { type ArchiveCompression, compressionOf, decompress, UnsupportedCompression } from './decompress.ts'
import { Spool } from './spool.ts'

const HEAD_BYTES = 512
/** Magic numbers of unsupported archive formats, so that an executable archive is not mistaken for a program. */
const UNSUPPORTED: Readonly<Record<string, RegExp>> = { bzip2: /^BZh[1-9]/, '7z': /^7z\xbc\xaf/, rar: /^Rar!/ }

/** Unpacks a tar or zip archive, detecting the format from the content. Returns undefined for any other file. */
export async function openArchive(
  location: string,
  file: FileEntry,
  { select, ...rules }: { readonly select: PathSelection } & CredentialRules,
  signal: AbortSignal,
): Promise<Content | undefined> {
  const read = readerOf(location, headOf(file, HEAD_BYTES))
  if (read === undefined) return undefined
  const unpacking = { listing: new Listing(select), spool: await Spool.open(), warnings: new Warnings(), signal }
  const close = (): Promise<void> => unpacking.spool.close()
  try {
    // `headOf` throws if the archive changed while being read. That error replaces any error from `read`, because the
    // change is the root cause.
    await read(unpacking).finally(() => headOf(file, 0))
    const entries = await withoutKeys(unpacking.listing.entries(), rules, unpacking.warnings, signal)
    return { kind: 'tree', close, ...openTree(entries, unpacking.warnings) }
  } catch (error) {
    await close()
    signal.throwIfAborted()
    throw explain(location, error as Error)
  }
}

function readerOf(location: string, head: Buffer): ((unpacking: Unpacking) => Promise<void>) | undefined {
  if (isTar(head)) return unpacking => readTar(decompress(location, undefined), unpacking)
  if (isZip(head)) return unpacking => readZip(location, unpacking)
  const other = Object.keys(UNSUPPORTED).find(format => UNSUPPORTED[format]?.test(head.toString('latin1')))
  if (other !== undefined)
    throw new FleetError(
      'bad-input',
      `cannot unpack ${quote(location)}: ${other} is not supported; unpack it and use the directory`,
    )
  const compression = compressionOf(head)
  return compression && (unpacking => readTar(compressedTar(location, compression), unpacking))
}

async function* compressedTar(location: string, compression: ArchiveCompression): AsyncGenerator<Uint8Array> {
  let head = Buffer.alloc(0)
  for await (const piece of decompress(location, compression)) {
    if (head.byteLength < HEAD_BYTES) {
      head = Buffer.concat([head, piece.subarray(0, HEAD_BYTES)])
      if (head.byteLength >= HEAD_BYTES && !isTar(head)) break
    }
    yield piece
  }
  if (!isTar(head))
    throw new FleetError(
      'bad-input',
      `${quote(location)} is compressed with ${compression} but does not contain a tar archive; decompress it first`,
    )
}

function explain(location: string, error: Error): FleetError {
  if (error instanceof UnsupportedCompression)
    return new FleetError(error.code, `cannot unpack ${quote(location)}: it is compressed with ${error.how}`)
  if (error instanceof FleetError) return error
  const cause =
    error instanceof MemberError
      ? error.message
      : `the archive is damaged or incomplete (${error.message}); download or pack it again`
  return new FleetError('bad-input', `cannot unpack ${quote(location)}: ${cause}`, { cause: error })
}
