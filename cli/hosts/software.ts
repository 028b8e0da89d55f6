// Installs the programs that a host needs besides fleetd: the private network's tools, restic, and a container engine.
import { APT, APT_OPTIONS } from './dependencies.ts'

export type EngineName = 'podman' | 'docker'

const MISSING_PACKAGES = '/usr/share/fleetd/missing-packages'
const STEP = 'fleetctl-step'
const STEP_LINE = new RegExp(`${STEP} (.{1,200})$`)
/** Keeps the wait short on a host whose firewall drops the packets for its mirror. */
const UPDATE_OPTIONS = '-o Acquire::Retries=0 -o Acquire::http::Timeout=15'

/**
 * Defines the shell functions `update_lists`, `is_available PACKAGE` and `install_named PACKAGE...` for the package
 * manager $2. apt waits up to $1 seconds for the locks, and dnf waits by itself. Recommended packages are left out,
 * because Debian's wireguard-tools recommends a kernel.
 */
export const PACKAGE_MANAGER = `${APT}
lock_timeout=$1 manager=$2
export DEBIAN_FRONTEND=noninteractive
update_lists() {
  [ $manager = apt ] || return 0
  when_free apt apt_get ${UPDATE_OPTIONS} update || true
  update_errors=$(apt_errors)
}
is_available() {
  case $manager in
  apt) apt-cache show "$1" 2>/dev/null ;;
  dnf | yum) $manager repoquery --assumeyes --quiet "$1" 2>/dev/null </dev/null ;;
  esac | grep -q .
}
install_named() {
  [ $manager != none ] || { echo "the host lacks $*, and has neither apt nor dnf; install that with its package manager"; exit 1; }
  echo "${STEP} installing $* with $manager" >&3
  if [ $manager = apt ]; then
    when_free apt apt_get install ${APT_OPTIONS} "$@" && return
    errors=$(printf '%s\\n' "$update_errors" "$(apt_errors)") command='apt-get install --no-install-recommends'
  else
    errors=$($manager install --assumeyes --quiet --setopt=install_weak_deps=False "$@" 2>&1 </dev/null 3>&-) && return
    errors=$(printf '%s\\n' "$errors" | tail -n 6) command="$manager install"
  fi
  printf '%s\\n' "$manager cannot install $*" "$errors" "fix that, and run \\"$command $*\\" on the host"
  exit 1
}`

/** Installs the private network's tools. It does nothing with older packages, which have no private network. */
export const INSTALL_NETWORK_TOOLS = `${PACKAGE_MANAGER}
[ -x ${MISSING_PACKAGES} ] || exit 0
missing=$(${MISSING_PACKAGES})
[ -n "$missing" ] || exit 0
update_lists
install_named $missing`

/** Installs restic, which stores snapshots, unless the host has it. */
export const INSTALL_RESTIC = `${PACKAGE_MANAGER}
! command -v restic >/dev/null || exit 0
is_available restic || update_lists
install_named restic`

/**
 * Installs the engine $3, unless the host has either engine. Without $3 it installs podman, or Docker where the
 * distribution has no podman with netavark, as with Amazon Linux and Ubuntu 22.04.
 *
 * Left to itself, apt gives podman the CNI plugins, which refuse the addresses that fleetd chooses. netavark needs
 * iptables, and --init needs catatonit. From Debian 13 on, podman's package does not start its socket, and Docker's
 * client is a separate package. dnf starts no service.
 */
export const INSTALL_ENGINE = `${PACKAGE_MANAGER}
for engine in $3 podman docker; do
  command -v "$engine" >/dev/null || continue
  echo "${STEP} keeping $engine, which is already installed" >&3
  exit 0
done
update_lists
if [ $manager = apt ]; then docker=docker.io iptables=iptables; else docker=docker iptables=iptables-nft; fi
engine=\${3:-podman}
if [ -z "$3" ] && ! { is_available podman && is_available netavark; } && is_available $docker; then engine=docker; fi
case $engine:$manager in
podman:*)
  install_named podman netavark $iptables catatonit
  systemctl start podman.socket
  ;;
docker:apt) install_named $docker $(! is_available docker-cli || echo docker-cli) ;;
docker:*)
  install_named $docker
  systemctl --quiet enable --now docker.service
  ;;
esac`

/** Returns a handler for the output of these scripts that reports their steps. */
export const stepReporter =
  (say: (text: string) => void) =>
  (line: string): void => {
    const step = STEP_LINE.exec(line)?.[1]
    if (step !== undefined) say(step)
  }
