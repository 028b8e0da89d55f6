// Creates variants of a system image by changing a few files in a copy with debugfs, which takes about a second.
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** Maps an absolute path to the file's new text, or to null to remove the file. Paths must not go through symlinks. */
export type Changes = Readonly<Record<string, string | null>>

export const FAULTS = {
  /** Without the dynamic loader no init can start, so the kernel panics. */
  panic: { '/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2': null },
  noNetwork: { '/etc/systemd/network/80-dhcp.network': null },
  noFleetd: { '/usr/lib/fleetd/node': null },
  /** Removing Perl breaks the test app in ./app, but the system still boots. */
  brokenApp: { '/usr/bin/perl': null },
} as const satisfies Record<string, Changes>

/** The offset of the root-a partition in a disk image, as laid out by examples/machine/common.sh. */
const ROOT_OFFSET_BYTES = 257 * 2 ** 20

/** Returns the path of a disk's root-a partition, in debugfs syntax. */
export const rootOf = (disk: string): string => `${disk}?offset=${ROOT_OFFSET_BYTES}`

/** Copies the image directory `from` to `to`, and changes files in its root file system. */
export function writeVariant(from: string, to: string, changes: Changes): void {
  mkdirSync(to, { recursive: true })
  execFileSync('cp', ['-r', '--sparse=always', `${from}/.`, to])
  changeFiles(join(to, 'root.img'), changes, dirname(to))
}

/**
 * Applies `changes` to the image `fileSystem`, which is a path in debugfs syntax such as `disk.img?offset=N`. Written
 * files are made executable.
 */
export function changeFiles(fileSystem: string, changes: Changes, scratch: string): void {
  const source = join(scratch, 'changed-file')
  for (const [path, text] of Object.entries(changes)) {
    const complaint = debugfs(fileSystem, `rm ${path}`)
    if (text === null) {
      if (complaint !== '') throw new Error(`cannot remove ${path} from ${fileSystem}: ${complaint}`)
      continue
    }
    writeFileSync(source, text, { mode: 0o755 })
    const failure = debugfs(fileSystem, `write ${source} ${path}`)
    rmSync(source)
    if (failure !== '') throw new Error(`cannot write ${path} to ${fileSystem}: ${failure}`)
  }
}

/**
 * Runs a debugfs request and returns its stderr without the version line. Only stderr reveals a failure, because
 * debugfs exits with 0 even on errors.
 */
function debugfs(fileSystem: string, request: string): string {
  const { stderr } = spawnSync('debugfs', ['-w', '-R', request, fileSystem], { encoding: 'utf8' })
  return stderr.split('\n').slice(1).join('\n').trim()
}
