// The calls for copying files exactly that Node lacks: holes, clones, extended attributes and times in nanoseconds.
import { createRequire } from 'node:module'
import { constants } from 'node:os'
import { getSystemErrorName } from 'node:util'
import type * as Koffi from 'koffi'

const SEEK_DATA = 3
const SEEK_HOLE = 4
const FICLONE = 0x40049409
const PUNCH_HOLE_KEEP_SIZE = 3
const AT_FDCWD = -100
const AT_SYMLINK_NOFOLLOW = 0x100
const UTIME_OMIT = 2 ** 30 - 2
const MAX_XATTR_BYTES = 64 * 1024
const NS_PER_SECOND = 1_000_000_000n
const { ENXIO, ENOTSUP, ENODATA } = constants.errno

const koffi: typeof Koffi = createRequire(import.meta.url)(
  `koffi/build/koffi/linux_${process.arch === 'arm' ? 'armhf' : process.arch}/koffi.node`,
)
const libc = koffi.load(null)

/** Binds a function of the C library. The result throws as Node's own calls do, or is -1 for a `tolerated` error. */
function bind(prototype: string, ...tolerated: number[]): (...args: unknown[]) => number {
  const call = libc.func(prototype)
  const name = /(\w+)\(/.exec(prototype)![1]
  return (...args) => {
    const result = Number(call(...args))
    if (result >= 0) return result
    const errno = koffi.errno()
    if (tolerated.includes(errno)) return -1
    const code = getSystemErrorName(-errno)
    throw Object.assign(new Error(`${code} from ${name}`), { code })
  }
}

const lseek = bind('int64_t lseek64(int, int64_t, int)', ENXIO)
const fallocate = bind('int fallocate64(int, int, int64_t, int64_t)', ENOTSUP)
const utimensat = bind('int utimensat(int, const void *, const long *, int)')
const mkfifo = bind('int mkfifo(const void *, unsigned int)')
const listXattrs = bind('long flistxattr(int, void *, size_t)', ENOTSUP)
const getXattr = bind('long fgetxattr(int, const void *, void *, size_t)', ENODATA)
const setXattr = bind('int fsetxattr(int, const void *, const void *, size_t, int)')
const removeXattr = bind('int fremovexattr(int, const void *)', ENODATA)
const ioctl = libc.func('int ioctl(int, unsigned long, int)')

export const syncFileSystem: (descriptor: number) => void = bind('int syncfs(int)')

const terminated = (bytes: Uint8Array): Buffer => Buffer.concat([bytes, Buffer.alloc(1)])

export interface Range {
  readonly offset: number
  readonly length: number
}

/** Yields the parts of a file's first `size` bytes that are not holes. */
export function* dataRanges(descriptor: number, size: number): Generator<Range> {
  for (let end = 0; end < size;) {
    const offset = lseek(descriptor, end, SEEK_DATA)
    if (offset < 0 || offset >= size) return
    end = Math.min(size, lseek(descriptor, offset, SEEK_HOLE))
    // The file has shrunk, or has a new hole here.
    if (end <= offset) return
    yield { offset, length: end - offset }
  }
}

/** Returns false if the file system has no holes. */
export const punchHole = (descriptor: number, { offset, length }: Range): boolean =>
  fallocate(descriptor, PUNCH_HOLE_KEEP_SIZE, offset, length) === 0

export const fillHoles = (descriptor: number, size: number): void => void fallocate(descriptor, 0, 0, size)

/** Makes one file share the blocks of another. Returns false if the file system cannot do that. */
export const clone = (from: number, to: number): boolean => ioctl(to, FICLONE, from) === 0

export const makeFifo = (path: Buffer): void => void mkfifo(terminated(path), 0o600)

export function setModificationTime(path: Buffer, ns: bigint, links?: 'follow'): void {
  const fraction = ((ns % NS_PER_SECOND) + NS_PER_SECOND) % NS_PER_SECOND
  utimensat(
    AT_FDCWD,
    terminated(path),
    [0, UTIME_OMIT, (ns - fraction) / NS_PER_SECOND, fraction],
    links ? 0 : AT_SYMLINK_NOFOLLOW,
  )
}

/** Names are in latin1, which keeps any byte. */
export type Xattrs = readonly (readonly [name: string, value: Uint8Array])[]

/** The others, such as SELinux labels and file capabilities, belong to the host or give power over it. */
export const COPIED_XATTR = /^(user\.[^\0]+|system\.posix_acl_(access|default))$/

const scratch = Buffer.alloc(MAX_XATTR_BYTES)
const nameOf = (name: string): Buffer => terminated(Buffer.from(name, 'latin1'))

export function readXattrs(descriptor: number): Xattrs {
  const listed = listXattrs(descriptor, scratch, scratch.length)
  const names = listed > 0 ? scratch.toString('latin1', 0, listed).split('\0') : []
  return names
    .filter(name => COPIED_XATTR.test(name))
    .flatMap(name => {
      const length = getXattr(descriptor, nameOf(name), scratch, scratch.length)
      return length < 0 ? [] : [[name, Buffer.from(scratch.subarray(0, length))] as const]
    })
}

/** Changes only those that differ. */
export function writeXattrs(descriptor: number, wanted: Xattrs): void {
  const present = new Map(readXattrs(descriptor))
  for (const [name, value] of wanted) {
    const old = present.get(name)
    present.delete(name)
    if (old === undefined || Buffer.compare(old, value) !== 0)
      setXattr(descriptor, nameOf(name), value, value.length, 0)
  }
  for (const name of present.keys()) removeXattr(descriptor, nameOf(name))
}
