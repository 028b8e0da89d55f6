// Installs the programs that a host needs besides fleetd: the private network's tools, and a container engine.
import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { APT, APT_OPTIONS } from './dependencies.ts'

export type EngineName = 'podman' | 'docker'

const MISSING_PACKAGES = '/usr/share/fleetd/missing-packages'
const STEP = 'fleetctl-step'
const STEP_LINE = new RegExp(`${STEP} (.{1,200})$`)
/** Keeps the wait short on a host whose firewall drops the packets for its mirror. */
const UPDATE_OPTIONS = '-o Acquire::Retries=0 -o Acquire::http::Timeout=15'

/**
 * Defines the shell functions `update_lists` and `install_named PACKAGE...`, which wait up to $1 seconds for the locks.
 * Recommended packages are left out, because wireguard-tools recommends a kernel.
 */
const FUNCTIONS = `${APT}
lock_timeout=$1
export DEBIAN_FRONTEND=noninteractive
update_lists() {
  when_free apt apt_get ${UPDATE_OPTIONS} update || true
  update_errors=$(apt_errors)
}
install_named() {
  echo "${STEP} installing $* with apt" >&3
  when_free apt apt_get install ${APT_OPTIONS} "$@" || {
    echo "apt cannot install $*"
    printf '%s\\n' "$update_errors" "$(apt_errors)"
    echo "fix that, and run \\"apt-get install --no-install-recommends $*\\" on the host"
    exit 1
  }
}`

/** Installs the private network's tools. It does nothing with older packages, which have no private network. */
export const INSTALL_NETWORK_TOOLS = `${FUNCTIONS}
[ -x ${MISSING_PACKAGES} ] || exit 0
missing=$(${MISSING_PACKAGES})
[ -n "$missing" ] || exit 0
update_lists
install_named $missing`

/**
 * Installs the engine $2, unless the host has either engine. Left to itself, apt gives podman the CNI plugins, which
 * refuse the addresses that fleetd chooses. netavark needs iptables, and --init needs catatonit. From Debian 13 on,
 * podman's package does not start its socket, and Docker's client is a separate package.
 */
export const INSTALL_ENGINE = `${FUNCTIONS}
for engine in "$2" podman docker; do
  command -v "$engine" >/dev/null || continue
  echo "${STEP} keeping $engine, which is already installed" >&3
  exit 0
done
update_lists
if [ "$2" = podman ]; then
  install_named podman netavark iptables catatonit
  systemctl start podman.socket
else
  install_named docker.io $(apt-cache show docker-cli 2>/dev/null | sed -n '1s/^Package: //p')
fi`

/** Returns a handler for the output of these scripts that reports their steps. */
export const stepReporter =
  (say: (text: string) => void) =>
  (line: string): void => {
    const step = STEP_LINE.exec(line)?.[1]
    if (step !== undefined) say(step)
  }

/** A failure only prints a warning, since a host without a mirror can still run apps on its own network. */
export async function installNetworkTools(
  context: Context,
  host: { readonly name: string; installNetworkTools(say: (text: string) => void): Promise<void> },
  say: (text: string) => void,
): Promise<void> {
  await host.installNetworkTools(say).catch((error: unknown) => {
    context.signal.throwIfAborted()
    const cause = toFleetError(error).message
    printWarnings(context, [plain(`${host.name} cannot run apps on the private network: ${cause}`)])
  })
}
