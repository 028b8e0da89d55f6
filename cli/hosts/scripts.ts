// The shell scripts that `host add` runs on a host. They need only systemd and the distribution's base system.
import { AS_ROOT } from '../connection/ssh/index.ts'
import { INSTALL_PACKAGE } from './dependencies.ts'
import { PACKAGE_MANAGER } from './software.ts'
import type { Format } from './survey.ts'

/**
 * Runs the script $1 as root, with the remaining arguments. The script's output goes to standard error, which fleetctl
 * shows only on failure. To report progress immediately, the script can write to file descriptor 3.
 */
export const RUN_AS_ROOT = `${AS_ROOT}
script=$1
shift
as_root sh -ec "exec 3>&1 >&2; PATH=\\$PATH:/usr/sbin:/sbin; $script" fleetctl "$@"`

/** Saves $3 bytes of standard input as `$file` in the temporary directory `$dir`. */
const receive = (name: string): string => `
dir=$(mktemp -d "\${TMPDIR:-/var/tmp}/fleetd-XXXXXX")
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' HUP INT PIPE TERM
file=$dir/${name}
cat >"$file"
[ "$(wc -c <"$file")" -eq "$3" ] || { echo "the upload of the package was cut short"; exit 1; }`

/**
 * These read a package of $3 bytes from standard input and install it, unless its version is the installed one, $4.
 * $1 and $2 are as for PACKAGE_MANAGER.
 */
export const INSTALL: Readonly<Record<Format, string>> = {
  deb: `${INSTALL_PACKAGE}
lock_timeout=$1${receive('fleetd.deb')}
name=$(dpkg-deb --field "$file" Package)
[ "$name" = fleetd ] || { echo "the package is $name, not fleetd"; exit 1; }
[ "$(dpkg-deb --field "$file" Version)" != "$4" ] || exit 0
install_package "$file"`,
  tar: `${PACKAGE_MANAGER}${receive('fleetd.tar.gz')}
missing=$(for name in tar gzip; do command -v $name >/dev/null || echo $name; done)
[ -z "$missing" ] || install_named $missing
tar --extract --gzip --no-same-owner --file "$file" --directory "$dir"
[ -f "$dir/fleetd/system/install" ] || { echo "the tarball is not fleetd's, or too old to install a service"; exit 1; }
! grep -qF "\\"version\\":\\"$4\\"" "$dir/fleetd/package.json" || exit 0
sh "$dir/fleetd/system/install"`,
}

export const SET_RESOLVER = '/usr/share/fleetd/set-resolver'

/** Enables names under .fleet. It does nothing with older packages, which have no resolver. */
export const ENABLE_RESOLVER = `[ ! -x ${SET_RESOLVER} ] || ${SET_RESOLVER} on`

const startOrExplain = (verb: string): string =>
  `systemctl ${verb} fleetd.service || { journalctl --unit fleetd --lines 8 --output cat --no-pager; exit 1; }`

export const START = startOrExplain('start')

/** Sets the node name to $1, in a systemd drop-in, because fleetd.yaml is the administrator's to write. */
export const RENAME = `
dir=/etc/systemd/system/fleetd.service.d
mkdir -p "$dir"
{ echo '[Service]'; echo "Environment=FLEETD_NAME=$1"; } >"$dir/name.conf"
systemctl daemon-reload
${startOrExplain('restart')}`
