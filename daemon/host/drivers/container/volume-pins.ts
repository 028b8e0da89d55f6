// An engine takes a volume by its path, and resolves that some time after fleetd has checked it. A process on the host
// with the container's uid could put a link there in between, and have any path mounted. So the checked directory is
// pinned: it is bind-mounted where only root can change anything, and the engine gets that path.
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { FleetError } from '../../../../protocol/index.ts'
import type { PathHandle } from '../../../../rollout/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { isRoot } from '../process/accounts.ts'

/** Outside the data directory, so that neither a backup nor a recursive delete reaches a volume through its pin. */
const PINS_DIRECTORY = '/run/fleetd-volumes'
const SCRIPT_TIMEOUT_MS = 60_000
const CAP_SYS_ADMIN = 1n << 21n

/** A directory is compared before the mount, because a recursive mount of the wrong one would copy the host's mounts. */
const PIN = `
  path=$1 checked=$2 pin=$3
  assert_checked() { [ "$1" -ef "$checked" ] || { echo "$path was replaced meanwhile" >&2; exit 1; }; }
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

/** Without rslave, a disk that is mounted inside a volume would be unmounted from the volume itself too. */
const RELEASE = `
  for pin in "$1"/*; do
    if mount --make-rslave "$pin" 2>/dev/null; then umount -l "$pin"; fi
    if [ -d "$pin" ]; then rmdir "$pin"; else rm -f "$pin"; fi
  done
  rmdir "$1"`

/** A unit's sandbox may forbid mounts, or hide them from the engine. */
const THROUGH_SYSTEMD = [
  ...['systemd-run', '--quiet', '--collect', '--service-type=oneshot', '--property=DefaultDependencies=no'],
  ...['--property=SyslogIdentifier=fleetd-volumes', '--description=fleetd volume mounts', '--'],
]

const hasSystemd = (): boolean => existsSync('/run/systemd/system')

/** Whether this daemon can make mounts that the engine sees. It does not try one, since an app could make that fail. */
export function canPinVolumes(): boolean {
  const own = (file: string): string => readFileSync(`/proc/self/${file}`, 'latin1')
  // A socket that is a mount point belongs to an engine outside of the daemon's own container.
  if (!isRoot() || /\/(docker|podman)\.sock /.test(own('mountinfo'))) return false
  return hasSystemd() || (BigInt(`0x${/^CapEff:\s*(\w+)/m.exec(own('status'))![1]}`) & CAP_SYS_ADMIN) !== 0n
}

/** The pinned volumes of one container. They outlive the daemon, as the container does. */
export class VolumePins {
  private readonly directory: string

  constructor(container: string) {
    this.directory = join(PINS_DIRECTORY, container)
  }

  /** Returns a path that stays `checked`. Throws `unavailable` if `path` no longer leads there. */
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
  // systemd expands variables in a command, and reads $$ as $.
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
