// Images that differ from a built one in a few files. debugfs changes a copy, which takes about a second.
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** Files by their absolute path, without links in it: the new text, or null to remove the file. */
export type Changes = Readonly<Record<string, string | null>>

export const FAULTS = {
  /** Without the dynamic loader no init can start, so the kernel panics. */
  panic: { '/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2': null },
  noNetwork: { '/etc/systemd/network/80-dhcp.network': null },
  noFleetd: { '/usr/lib/fleetd/node': null },
  /** The app in ./app is written in Perl. The system itself boots without it. */
  brokenApp: { '/usr/bin/perl': null },
} as const satisfies Record<string, Changes>

/** Copies the image directory `from` to `to`, and changes files in its root file system. */
export function writeVariant(from: string, to: string, changes: Changes): void {
  mkdirSync(to, { recursive: true })
  execFileSync('cp', ['-r', '--sparse=always', `${from}/.`, to])
  changeFiles(join(to, 'root.img'), changes, dirname(to))
}

/** `fileSystem` is a name for debugfs, such as `disk.img?offset=N`. Files that are written are executable. */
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

/** Returns its errors, since debugfs always exits with 0. The first line is its version. */
function debugfs(fileSystem: string, request: string): string {
  const { stderr } = spawnSync('debugfs', ['-w', '-R', request, fileSystem], { encoding: 'utf8' })
  return stderr.split('\n').slice(1).join('\n').trim()
}
