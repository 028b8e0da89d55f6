import { AGENT_LAYER, ARCHITECTURE_LABEL, FleetError, type Manifest, storedVersion } from '../../../protocol/index.ts'
import { listed, warn } from '../../apps/deploy/preflight.ts'
import { digestOf, publish } from '../../apps/deploy/release.ts'
import type { Context } from '../../context.ts'
import type { ContentFields } from '../../images/build/content.ts'
import { measure } from '../../images/build/index.ts'
import { plain, plural } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { assertOperator } from '../../trust/authority.ts'
import { signerOf } from '../../trust/signer.ts'
import { openOwnPackage } from './own-package.ts'
import { openPackage, type Package } from './package.ts'
import { type GroupUpgrade, upgradeGroup } from './roll-out.ts'
import {
  describeObstacles,
  type Host,
  hasOtherArchitecture,
  isUnfit,
  type Target,
  type Verdict,
  verdictOf,
} from './survey.ts'

interface Options extends RolloutStartOptions {
  readonly partial?: true
}

/** A group that needs upgrading, with the names of its outdated hosts. */
type Work = GroupUpgrade & { readonly names: readonly string[] }

const LIBRARY_HINT =
  'if the new fleetd exited at once, the host may lack a library that Node needs; install libatomic1 (libatomic with dnf) there, and upgrade again'

const IDLE_PHASES: readonly string[] = ['idle', 'done', 'rolled-back', 'aborted', 'paused']

export async function upgrade(context: Context, path: string | undefined, options: Options): Promise<number> {
  const { partial: _, dryRun, ...planOptions } = options
  const hosts = await hostsOf(context, options.group)
  const signer = dryRun === true ? undefined : await signerOf(context)
  if (signer !== undefined) assertOperator(signer.authority, signer.key.publicKey, context.keyFile)
  const found = await (path === undefined ? openOwnPackage(context, hosts) : openPackage(path, context.signal))
  try {
    const measured = await measure(context, found.content)
    const manifest = manifestOf(found, measured.fields)
    const target = { digest: digestOf(manifest), version: found.version, architecture: found.architecture }
    assertUpgradable(context, hosts, target, options)
    const work = await workOf(context, hosts, target, options)
    announce(context, work, target, options)
    if (signer === undefined || work.length === 0) return 0
    const image = await publish(context, signer, measured, manifest)
    let code = 0
    for (const each of work) if (code === 0) code = await upgradeGroup(context, signer, { ...each, image }, planOptions)
    // The launcher reports only that a daemon exited, and not that it could not be loaded.
    if (code !== 0 && found.architecture !== undefined) warn(context, LIBRARY_HINT)
    if (options.sign === undefined) showVersions(context, await hostsOf(context, options.group))
    return code
  } finally {
    await found.content.close()
  }
}

async function hostsOf({ client }: Context, group: string | undefined): Promise<Host[]> {
  const present = (await client.call('GET /v1/members')).members.filter(({ status }) => status !== 'left')
  const hosts = present.filter(host => host.group === (group ?? host.group))
  if (hosts.length > 0) return hosts
  throw new FleetError(
    'bad-input',
    `no host is in group ${group}; set --group to one of: ${groupsOf(present).join(', ')}`,
  )
}

const groupsOf = (hosts: readonly Host[]): string[] => [...new Set(hosts.map(({ group }) => group))].sort()

const manifestOf = ({ version, architecture }: Package, content: ContentFields): Manifest => ({
  format: 1,
  name: 'fleetd',
  version: storedVersion(version),
  ...content,
  labels: architecture === undefined ? {} : { [ARCHITECTURE_LABEL]: architecture },
  provenance: {},
  requires: {},
  barrier: false,
  reversible: true,
})

/**
 * Throws `refused` if a host cannot be upgraded. Hosts that are down or are skipped by --partial cause only a warning.
 */
function assertUpgradable(context: Context, hosts: readonly Host[], target: Target, options: Options): void {
  const force = options.force === true
  const those = (test: (verdict: Verdict) => boolean): string[] =>
    describeObstacles(
      hosts.filter(host => test(verdictOf(host, target, force))),
      target,
      force,
    )
  const unfit = those(isUnfit)
  const refused = [...(options.partial === true ? [] : unfit), ...those(verdict => verdict === 'newer')]
  if (refused.length > 0) {
    const partial = unfit.length > 0 && options.partial !== true ? '; use --partial to upgrade the other hosts' : ''
    const message = `some hosts cannot be upgraded to fleetd ${target.version}, so nothing was changed${partial}`
    throw new FleetError('refused', message, { detail: { more: refused } })
  }
  for (const line of [...unfit, ...those(verdict => verdict === 'unreachable')]) warn(context, line)
}

async function workOf({ client }: Context, all: readonly Host[], target: Target, options: Options): Promise<Work[]> {
  const verdict = (host: Host): Verdict => verdictOf(host, target, options.force === true)
  const work: Work[] = []
  for (const group of groupsOf(all)) {
    const hosts = all.filter(host => host.group === group)
    const names = hosts.filter(host => verdict(host) === 'outdated').map(({ name }) => name)
    const status = await client.call('GET /v1/rollouts/:group', { params: { group }, query: { app: AGENT_LAYER } })
    const isUnderWay = !IDLE_PHASES.includes(status.phase) && status.image?.digest === target.digest
    if (names.length === 0 && !isUnderWay) continue
    const fit = hosts.filter(host => !hasOtherArchitecture(host, target)).map(({ id }) => id)
    const generation = isUnderWay ? status.generation : undefined
    work.push({ group, names, generation, hosts: fit.length < hosts.length ? fit : undefined })
  }
  if (options.sign !== undefined && work.length > 1)
    throw new FleetError(
      'bad-input',
      `--sign can save a plan for only one group; set --group to one of: ${work.map(({ group }) => group).join(', ')}`,
    )
  return work
}

function announce({ show }: Context, work: readonly Work[], { version, digest }: Target, options: Options): void {
  const groups = work.map(({ group, names }) => ({ group, hosts: names }))
  const line = ({ group, names }: Work): string =>
    options.dryRun === true
      ? `would upgrade group ${group} to fleetd ${version}: ${listed(names)}`
      : `upgrading ${plural(names.length, 'host')} of group ${group} to fleetd ${version}`
  show({ version, image: digest, changed: work.length > 0, groups }, () =>
    work.length === 0
      ? `no reachable host needs an upgrade to fleetd ${version}; nothing to do`
      : work.map(line).map(plain).join('\n'),
  )
}

function showVersions({ show }: Context, hosts: readonly Host[]): void {
  const versions = [...new Set(hosts.map(({ version }) => version))].sort().map(version => ({
    version,
    hosts: hosts.filter(host => host.version === version).map(({ name }) => name),
  }))
  show({ versions }, () =>
    versions.map(({ version, hosts: names }) => plain(`fleetd ${version} runs on ${listed(names)}`)).join('\n'),
  )
}
