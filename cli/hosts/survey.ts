// Finds out what kind of system a host runs, and refuses an unsupported one before anything changes.
import { AS_ROOT, READY } from '../connection/ssh/index.ts'

/** How fleetd gets onto a host: as the Debian package, or as the tarball with its install script. */
export type Format = 'deb' | 'tar'

export interface System {
  readonly format: Format
  /** `apt`, `dnf`, `yum` or `none`. */
  readonly manager: string
  /** Debian's name for it, if fleetd knows it. */
  readonly architecture: string
  /** The newest symbol versions of the C and C++ libraries, such as `GLIBC_2.36`. */
  readonly versions: readonly string[]
  /** The version of fleetd that the host had when fleetctl logged in, if any. */
  readonly installed: string | undefined
  /** Whether the host's data directory shows that it has joined a fleet. */
  readonly hasJoined: boolean
}

const REQUIREMENTS = `
refuse() { echo "$*" >&2; exit 1; }
[ -d /run/systemd/system ] ||
  refuse 'the host does not run systemd; start fleetd from the tarball with its own service manager, and use "fleetctl invite"'
libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) ||
  refuse "the host does not use glibc, which the packaged Node needs; with musl, install the system's Node and fleetd's npm package, and use \\"fleetctl invite\\""
case $libc in
"glibc 2."[0-9] | "glibc 2.1"[0-9] | "glibc 2.2"[0-7]) refuse "the host has $libc, and Node needs 2.28 or newer; upgrade its system" ;;
esac`

/** Debian can have dnf installed and Fedora dpkg, but only a dpkg that manages the system lists itself. */
const PACKAGING = `
if dpkg-query --show dpkg >/dev/null 2>&1; then
  format=deb manager=apt architecture=$(dpkg --print-architecture)
  state=$(dpkg-query --show --showformat='\${db:Status-Status} \${Version}' fleetd 2>/dev/null)
else
  format=tar manager=none architecture=$(uname -m) state=
  for name in yum dnf; do ! command -v $name >/dev/null || manager=$name; done
  case $architecture in x86_64) architecture=amd64 ;; aarch64) architecture=arm64 ;; armv7l) architecture=armhf ;; esac
fi
case $state in
"installed "*) version=\${state#* } ;;
*) ! version=$(cat /usr/share/fleetd/version 2>/dev/null) || format=tar ;;
esac`

/** Prints the words that `systemOf` reads. Then keeps the SSH connection open for the other scripts. */
export const SURVEY = `${AS_ROOT}${REQUIREMENTS}
as_root true${PACKAGING}
[ -n "$version" ] || [ ! -f /etc/systemd/system/fleetd.service ] ||
  refuse '/etc/systemd/system/fleetd.service runs a fleetd that is not from the package; remove it, or use "fleetctl invite"'
[ $format = deb ] || as_root test -w /usr/lib/systemd ||
  refuse 'the host has a read-only /usr; add the tarball to its image, and use "fleetctl invite"'
if as_root test -e /var/lib/fleetd/state/fleet; then membership=joined; else membership=new; fi
cxx=$(PATH=$PATH:/usr/sbin:/sbin; ldconfig -p 2>/dev/null | sed -n 's/.*libstdc++.so.6 .*=> //p' | head -n 1)
newest() { [ -z "$cxx" ] || LC_ALL=C grep -aoE "$1_[0-9.]+" "$cxx" | sort -V | tail -n 1; }
echo ${READY} $format $manager $architecture $membership "\${version:--}" "GLIBC_\${libc#* }" $(newest GLIBCXX) $(newest CXXABI)
exec cat >/dev/null`

export function systemOf(words: readonly string[]): System {
  const [format, manager = 'none', architecture = '', membership, installed, ...versions] = words
  return {
    format: format === 'deb' ? 'deb' : 'tar',
    manager,
    architecture,
    versions,
    installed: installed === '-' ? undefined : installed,
    hasJoined: membership === 'joined',
  }
}
