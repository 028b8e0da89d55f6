import { type BigIntStats, statfsSync } from 'node:fs'

/**
 * The minimum age of a file's ctime for detecting changes. Two writes within one tick of the file system's clock get
 * the same timestamps ("racily clean" in git), and a tick can last up to one second.
 */
const RACY_MS = 2_000

/**
 * The statfs(2) magic numbers of Linux file systems that update ctime on every change: ext2 to ext4, XFS, Btrfs, tmpfs,
 * overlayfs, ZFS, F2FS and bcachefs. Others cache ctime (NFS), derive it from the mtime (FAT, FUSE), or have none.
 */
const EXACT_CTIME = new Set([
  0xef53, 0x5846_5342, 0x9123_683e, 0x0102_1994, 0x794c_7630, 0x2fc1_2fc1, 0xf2f5_2010, 0xca45_1a4e,
])

/** Returns a function that tells whether a file's ctime can be trusted to reveal every future change to the file. */
export function settledFiles(): (location: string, info: BigIntStats) => boolean {
  const before = BigInt(Date.now() - RACY_MS)
  const devices = new Map<bigint, boolean>()
  return (location, { dev, ctimeMs, ctimeNs }) => {
    if (ctimeMs >= before) return false
    // Distrust a ctime in whole seconds: it is probably synthetic, as in a squashfs image below an overlay.
    if (ctimeNs % 1_000_000_000n === 0n) return false
    if (!devices.has(dev)) devices.set(dev, hasExactCtime(location))
    return devices.get(dev)!
  }
}

/** Whether the file system at `location` updates a ctime on every change. */
export function hasExactCtime(location: string): boolean {
  try {
    const { type } = statfsSync(location)
    // Outside Linux, file system types have no fixed numbers, so trust only the type of the root file system.
    return process.platform === 'linux' ? EXACT_CTIME.has(type >>> 0) : type === statfsSync('/').type
  } catch {
    return false
  }
}
