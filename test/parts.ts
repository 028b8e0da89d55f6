// Defines which test files are slow, how they are grouped, and which run in CI. Paths are relative to the checkout.
import { readdirSync } from 'node:fs'
import { CLAIMS } from './claims.ts'

/**
 * Splits the slow test files into named parts; the first matching pattern wins. CONTRIBUTING.md says which code each
 * part covers.
 */
const PARTS: Readonly<Record<string, RegExp>> = {
  docs: /^test\/docs\//,
  compat: /^test\/compat\//,
  packages: /^test\/(packaging\/|cli\/(connection\/ssh|hosts)\/|process\/(drivers\/agent|rebuild|upgrade))/,
  deploy: /^test\/(process\/(apps|data|deploy|isolation|placement)|netns\/data)\//,
  images: /^test\/(cli\/images\/|process\/(image|bundles|corrupting-peer|oci|swarm))/,
  ledger: /^test\/(netns\/rollouts\/|process\/(no-quorum|recovery|rollouts-voters|voters-|write-off))/,
  rollouts: /^test\/process\/(convergence\/|fleetlock|local-plans|rollouts)/,
  host: /^test\/(daemon\/(host|base)\/|process\/(damage|discovery|drivers\/|handlers|keep|machines\/|reload|shutdown))/,
  unattended: /^test\/netns\/unattended\//,
  network: /^test\/(netns|daemon\/network)\//,
  membership: /^test\/process\/(clocks|events|first-meeting|leave|members\/|power-cut|queries|rtt|stranger|twenty)/,
  interfaces: /^test\//,
}

/**
 * The .long.ts files that CI starts first, in this order. The first builds the Debian image for later files to reuse.
 * The next ones do not need it, so they can run alongside the first.
 */
const FIRST_IN_CI = [
  'packaging/deb-upgrade',
  'netns/unattended/cloud',
  'docs/guides',
  'docs/stack',
  'docs/automation',
  'packaging/first-fleet',
  'packaging/private-network',
  'packaging/compose-guide',
].map(name => `test/${name}.long.ts`)

const isSlow = (file: string): boolean =>
  /\.(long|slow\.test)\.ts$|^test\/(process|netns|compat)\/.*\.test\.ts$/.test(file)

const FILES = readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' }).map(file => `test/${file}`)

export const SLOW_FILES: readonly string[] = FILES.filter(isSlow)

export const PART_NAMES: readonly string[] = Object.keys(PARTS)

export const filesOf = (part: string): string[] =>
  SLOW_FILES.filter(file => PART_NAMES.find(name => PARTS[name]!.test(file)) === part)

/** The .long.ts files of test/compat that cover a stored format. The others cover corner cases of mixed fleets. */
const FORMATS = ['bundles', 'image-volumes', 'ledger-format', 'local-ledger', 'newer-release', 'registry'].map(
  name => `test/compat/${name}.long.ts`,
)

/** The slow test files that CI runs. Of the .long.ts files, these are the ones above and the claims'. */
export const CI_FILES: readonly string[] = [
  ...new Set([
    ...FIRST_IN_CI,
    ...Object.values(CLAIMS).flatMap(files => files.map(file => `test/${file}`)),
    ...FORMATS,
    ...SLOW_FILES.filter(file => file.endsWith('.test.ts')),
  ]),
]
