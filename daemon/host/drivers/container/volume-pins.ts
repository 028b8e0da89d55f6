// Prevents a symlink race on volumes. An engine resolves a volume's path after fleetd has checked it. In between, a
// host process with the container's uid could swap in a symlink, and make the engine mount any host path. The checked
// directory is therefore "pinned": bind-mounted at a path that only root can change, which is passed to the engine.
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { FleetError } from '../../../../protocol/index.ts'
import type { PathHandle } from '../../../../rollout/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { isRoot } from '../process/accounts.ts'

/**
 * Where volumes are bind-mounted. It is outside the data directory, so backups and recursive deletes skip the mounts.
 */
const PINS_DIRECTORY = '/run/fleetd-volumes'
const SCRIPT_TIMEOUT_MS = 60_000
const CAP_SYS_ADMIN = 1n << 21n

/**
 * The script that bind-mounts a volume, then verifies that it mounted the file or directory that fleetd checked. A
 * directory is also verified before mounting, because recursively mounting the wrong directory would duplicate the
 * host's mounts.
 */
const PIN = `
  path=$1 checked=$2 pin=$3
  assert_checked() { [ "$1" -ef "$checked" ] || { echo "$path changed after it was checked" >&2; exit 1; }; }
  umask 077
  mkdir -p "$(dirname "$pin")"
  if [ -d "$checked" ]; then
    cd "$path"
    assert_checked .
    mkdir "$pin"
    mount -c --rbind /proc/self/cwd "$pin"
  else
    touch "$pin"
    mount --bind "$path" "$pin"
  fi
  assert_checked "$pin"`

/**
 * The script that removes the bind mounts. `--make-rslave` stops the unmount from propagating to disks that are mounted
 * inside the original volume.
 */
const RELEASE = `
  for pin in "$1"/*; do
    if mount --make-rslave "$pin" 2>/dev/null; then umount -l "$pin"; fi
    if [ -d "$pin" ]; then rmdir "$pin"; else rm -f "$pin"; fi
  done
  rmdir "$1"`

/** Runs a command in a transient unit, because fleetd's own sandbox may forbid mounts or hide them from the engine. */
const THROUGH_SYSTEMD = [
  'systemd-run',
  '--quiet',
  '--collect',
  '--service-type=oneshot',
  '--property=DefaultDependencies=no',
  '--property=SyslogIdentifier=fleetd-volumes',
  '--description=fleetd volume mounts',
  '--',
]

const hasSystemd = (): boolean => existsSync('/run/systemd/system')

const own = (file: string): string => readFileSync(`/proc/self/${file}`, 'latin1')

/** A bind-mounted engine socket means that fleetd runs in a container, whose mounts the engine cannot see. */
export const seesOtherMountsThanEngine = (): boolean => /\/(docker|podman)\.sock /.test(own('mountinfo'))

/**
 * Whether this daemon can create bind mounts that the container engine sees. It does not try a test mount, because an
 * app could make the test fail and so disable the protection against symlink races.
 */
export function canPinVolumes(): boolean {
  if (!isRoot() || seesOtherMountsThanEngine()) return false
  return hasSystemd() || (BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(own('status'))![1]}`) & CAP_SYS_ADMIN) !== 0n
}

/**
 * The bind mounts that protect one container's volumes from symlink races. They survive a daemon restart, as the
 * container does.
 */
export class VolumePins {
  private readonly directory: string

  constructor(container: string) {
    this.directory = join(PINS_DIRECTORY, container)
  }

  /** Bind-mounts the open file `checked`, and returns the mount point. Throws `unavailable` if `path` was replaced. */
  async add(name: string, path: string, checked: PathHandle): Promise<string> {
    const pin = join(this.directory, name)
    const descriptor = checked.path.replace('/proc/self/', `/proc/${process.pid}/`)
    await runScript(`mount the volume ${path}`, PIN, [path, descriptor, pin])
    return pin
  }

  async release(): Promise<void> {
    if (existsSync(this.directory))
      await runScript(`unmount the volumes in ${this.directory}`, RELEASE, [this.directory])
  }
}

async function runScript(operation: string, script: string, args: readonly string[]): Promise<void> {
  const command = ['/bin/sh', '-ec', script, 'sh', ...args]
  // Escape $ as $$, because systemd expands variables in a command line.
  const [program, ...words] = hasSystemd()
    ? [...THROUGH_SYSTEMD, ...command.map(word => word.split('$').join('$$'))]
    : command
  const options = { cwd: '/', env: environmentWith({}), timeout: SCRIPT_TIMEOUT_MS }
  await promisify(execFile)(program!, words, options).catch(
    (cause: Error & { readonly stderr?: string; readonly code?: unknown; readonly signal?: string }) => {
      const why = cause.stderr?.trim().split('\n', 1)[0] || `${program} ended with ${cause.code ?? cause.signal}`
      const remedy = hasSystemd() ? '; see "journalctl -t fleetd-volumes"' : ''
      throw new FleetError('unavailable', `cannot ${operation}: ${why}${remedy}`, { cause })
    },
  )
}
