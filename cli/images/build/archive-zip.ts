import { isUtf8 } from 'node:buffer'
import { constants } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { crc32 } from 'node:zlib'
import yauzl, { type Entry, type ZipFile } from 'yauzl'
import { FleetError } from '../../../protocol/index.ts'
import { assertFits, MAX_ENTRIES, MAX_PATH_BYTES, quote } from '../../../protocol/tree/index.ts'
import { MemberError } from './archive-listing.ts'
import type { Unpacking } from './archive-tar.ts'

/** Systems whose archivers record a Unix mode: Unix and macOS. */
const UNIX_SYSTEMS = [3, 19]
const UNICODE_PATH_FIELD = 0x7075
const { S_IFMT, S_IFDIR, S_IFLNK, S_IFREG, S_IFIFO } = constants

export const isZip = (head: Buffer): boolean => ['504b0304', '504b0506'].includes(head.toString('hex', 0, 4))

export async function readZip(path: string, unpacking: Unpacking): Promise<void> {
  // Sum the sizes in the central directory first, to reject a zip bomb before anything is unpacked.
  let bytes = 0
  await eachMember(path, async (_zip, member) => {
    unpacking.signal.throwIfAborted()
    bytes += member.uncompressedSize
    assertFits(bytes, 'the content of the archive')
  })
  await eachMember(path, (zip, member) => addMember(zip, member, unpacking))
}

/** Throws if the zip's end-of-central-directory record is missing, as in a truncated file. */
export async function assertZipEnds(path: string): Promise<void> {
  const zip = await yauzl.openPromise(path, { autoClose: false })
  zip.close()
}

export async function zipMembers(path: string): Promise<string[]> {
  const names: string[] = []
  await eachMember(path, async (_zip, member) => void names.push(nameOf(member, true)))
  return names
}

async function eachMember(path: string, visit: (zip: ZipFile, member: Entry) => Promise<void>): Promise<void> {
  const zip = await yauzl.openPromise(path, { decodeStrings: false, autoClose: false })
  try {
    if (zip.entryCount > MAX_ENTRIES)
      throw new FleetError('too-large', `${quote(path)} has more than ${MAX_ENTRIES} entries; pack fewer files`)
    for await (const member of zip.eachEntry()) await visit(zip, member)
  } finally {
    zip.close()
  }
}

async function addMember(zip: ZipFile, member: Entry, { listing, spool, signal }: Unpacking): Promise<void> {
  signal.throwIfAborted()
  const isUnix = UNIX_SYSTEMS.includes(member.versionMadeBy >> 8)
  const name = nameOf(member, isUnix)
  const recorded = isUnix ? member.externalFileAttributes >>> 16 : 0
  const type = name.endsWith('/') ? S_IFDIR : recorded & S_IFMT || S_IFREG
  const mode = recorded & 0o7777 || (type === S_IFDIR ? 0o755 : 0o644)
  if (type === S_IFDIR) return listing.add(name, { type: 'directory', mode })
  if (type !== S_IFREG && type !== S_IFLNK)
    return listing.addSpecial(name, type === S_IFIFO ? 'a named pipe' : 'a device or a socket')
  const content = contentOf(zip, member, name, signal)
  if (type === S_IFREG) {
    listing.expectFile(name, member.uncompressedSize)
    // Without a Unix timestamp, a zip stores local time in an unknown zone. Assume UTC, so that the image's digest does
    // not depend on this machine's time zone.
    const mtimeSeconds = Math.floor(member.getLastModDate({ timezone: 'UTC' }).getTime() / 1000) || 0
    return listing.add(name, { type: 'file', mode, mtimeSeconds, ...(await spool.append(content)) })
  }
  const target = member.uncompressedSize > MAX_PATH_BYTES ? undefined : await buffer(content)
  if (target === undefined || !isUtf8(target))
    throw new MemberError(name, 'is a symbolic link whose target is too long or not valid UTF-8')
  listing.add(name, { type: 'symlink', target: target.toString() })
}

/**
 * Decodes an entry's name, and converts Windows backslashes. Assumes UTF-8 even if the entry's UTF-8 flag is not set,
 * because many archivers omit the flag.
 */
function nameOf({ fileNameRaw, extraFields, generalPurposeBitFlag }: Entry, isUnix: boolean): string {
  const name = extraFields.some(({ id }) => id === UNICODE_PATH_FIELD)
    ? yauzl.getFileNameLowLevel(generalPurposeBitFlag, fileNameRaw, extraFields, true)
    : fileNameRaw.toString()
  return isUnix ? name : name.replaceAll('\\', '/')
}

async function* contentOf(zip: ZipFile, member: Entry, name: string, signal: AbortSignal): AsyncGenerator<Buffer> {
  if (member.isEncrypted()) throw new MemberError(name, 'is encrypted; unpack the archive and use the directory')
  if (!member.canDecodeFileData())
    throw new MemberError(name, 'is not compressed with deflate; unpack the archive and use the directory')
  let checksum = 0
  try {
    for await (const piece of (await zip.openReadStreamPromise(member)) as AsyncIterable<Buffer>) {
      signal.throwIfAborted()
      checksum = crc32(piece, checksum)
      yield piece
    }
  } catch (error) {
    signal.throwIfAborted()
    throw new MemberError(name, `is damaged (${(error as Error).message}); download or pack the archive again`)
  }
  if (checksum !== member.crc32) throw new MemberError(name, 'fails its checksum; download or pack the archive again')
}
