// Installs a package whose dependencies a host may lack. dpkg alone would unpack it, fail, and leave apt unusable.
import { WHEN_FREE } from './dpkg-lock.ts'

const NEEDS = 'fleetctl-needs'
const NEEDS_LINE = new RegExp(`${NEEDS} (.{1,400})$`)
const KEEP_CONFIGURATION = ['--force-confdef', '--force-confold']
export const APT_OPTIONS: string = [
  '--no-install-recommends --no-remove',
  ...KEEP_CONFIGURATION.map(flag => `-o Dpkg::Options::=${flag}`),
].join(' ')
const APT_INSTALL = `apt_get install ${APT_OPTIONS} --fix-broken --allow-downgrades`

/** Defines the shell functions `when_free`, `apt_get` and `apt_errors`, which prints the causes of apt's last failure. */
export const APT = `${WHEN_FREE}
apt_get() { apt-get --quiet --yes "$@" >&2; }
apt_errors() {
  printf '%s\\n' "$errors" |
    sed -nE '/held broken packages/d; /^E: |^W: Failed to fetch|Depends: /p; /will be REMOVED/{N;s/\\n +/ /p}' |
    awk '!/Failed to fetch/ || !seen[$1]++' | head -n 4
}`

/** Defines the shell function `unmet_dependencies FILE`, which prints one on each line. */
const UNMET_DEPENDENCIES = `
unmet_dependencies() {
  architecture=$(dpkg --print-architecture)
  dpkg-deb --field "$1" Depends | tr -d '()' | tr , '\\n' | while read -r name relation version; do
    [ -n "$name" ] || continue
    found=$(dpkg-query --show --showformat='\${db:Status-Status} \${Architecture} \${Version}\\n' "$name" 2>/dev/null |
      sed -nE "s/^installed (all|$architecture) //p")
    [ -n "$found" ] && { [ -z "$relation" ] || dpkg --compare-versions "$found" "$relation" "$version"; } ||
      echo "$name\${relation:+ ($relation $version)}"
  done
}`

/**
 * Defines the shell function `install_package FILE`. It uses apt only if a dependency is missing, so that other hosts
 * need neither a mirror nor a working apt. apt downloads everything before it changes anything.
 */
export const INSTALL_PACKAGE = `${APT}${UNMET_DEPENDENCIES}
install_package() {
  export DEBIAN_FRONTEND=noninteractive
  needs=$(unmet_dependencies "$1" | paste -s -d , - | sed 's/,/, /g')
  if [ -z "$needs" ]; then
    when_free dpkg dpkg ${KEEP_CONFIGURATION.join(' ')} --install "$1" || { printf '%s\\n' "$errors"; exit 1; }
    return
  fi
  echo "${NEEDS} $needs" >&3
  when_free apt apt_get update || true
  update_errors=$(apt_errors)
  when_free apt ${APT_INSTALL} --download-only "$1" || {
    echo "fleetd needs $needs, which apt cannot install"
    printf '%s\\n' "$update_errors" "$(apt_errors)"
    echo "no package was changed; install $needs on the host, or use a package that was built for its system"
    exit 1
  }
  when_free apt ${APT_INSTALL} "$1" || { printf '%s\\n' "$errors" | tail -n 12; exit 1; }
}`

/** Returns a handler for the output of `install_package` that reports missing dependencies. */
export const dependencyReporter =
  (say: (text: string) => void) =>
  (line: string): void => {
    const needs = NEEDS_LINE.exec(line)?.[1]
    if (needs !== undefined) say(`fleetd needs ${needs}; installing that with apt`)
  }
