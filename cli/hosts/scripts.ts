// The shell scripts that `host add` runs on a host. They need only systemd and Debian's essential packages.
import { AS_ROOT, READY } from '../connection/ssh/index.ts'
import { INSTALL_PACKAGE } from './dependencies.ts'

/**
 * Prints the architecture, whether the host has joined a fleet, and the installed version. Then keeps the SSH
 * connection open for the other scripts.
 */
export const SURVEY = `${AS_ROOT}
command -v dpkg >/dev/null && command -v systemctl >/dev/null || {
  echo 'the host needs dpkg and systemd; on other systems, install the tarball and use "fleetctl invite"' >&2
  exit 1
}
as_root true
state=$(dpkg-query --show --showformat='\${db:Status-Status} \${Version}' fleetd 2>/dev/null)
case $state in "installed "*) version=\${state#* } ;; *) version= ;; esac
[ -n "$version" ] || [ ! -f /etc/systemd/system/fleetd.service ] || {
  echo '/etc/systemd/system/fleetd.service runs a fleetd that is not from the package; remove it, or use "fleetctl invite"' >&2
  exit 1
}
if as_root test -e /var/lib/fleetd/state/fleet; then membership=joined; else membership=new; fi
echo ${READY} "$(dpkg --print-architecture)" "$membership" "$version"
exec cat >/dev/null`

/**
 * Runs the script $1 as root, with the remaining arguments. The script's output goes to standard error, which fleetctl
 * shows only on failure. To report progress immediately, the script can write to file descriptor 3.
 */
export const RUN_AS_ROOT = `${AS_ROOT}
script=$1
shift
as_root sh -ec "exec 3>&1 >&2; PATH=\\$PATH:/usr/sbin:/sbin; $script" fleetctl "$@"`

/**
 * Reads a package of $1 bytes from standard input and installs it. $2 is the installed version; a package of that
 * version is skipped. Waits up to $3 seconds for dpkg's lock.
 */
export const INSTALL = `${INSTALL_PACKAGE}
lock_timeout=$3
file=$(mktemp "\${TMPDIR:-/var/tmp}/fleetd-XXXXXX.deb")
trap 'rm -f "$file"' EXIT
trap 'exit 1' HUP INT PIPE TERM
cat >"$file"
[ "$(wc -c <"$file")" -eq "$1" ] || { echo "the upload of the package was cut short"; exit 1; }
name=$(dpkg-deb --field "$file" Package)
[ "$name" = fleetd ] || { echo "the package is $name, not fleetd"; exit 1; }
[ "$(dpkg-deb --field "$file" Version)" != "$2" ] || exit 0
install_package "$file"`

const startOrExplain = (verb: string): string =>
  `systemctl ${verb} fleetd.service || { journalctl --unit fleetd --lines 8 --output cat --no-pager; exit 1; }`

export const START = startOrExplain('start')

/**
 * Sets the node name to $1. Uses a systemd drop-in instead of fleetd.yaml, because dpkg stops upgrading a configuration
 * file once it has been edited.
 */
export const RENAME = `
dir=/etc/systemd/system/fleetd.service.d
mkdir -p "$dir"
{ echo '[Service]'; echo "Environment=FLEETD_NAME=$1"; } >"$dir/name.conf"
systemctl daemon-reload
${startOrExplain('restart')}`
