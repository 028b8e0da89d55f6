// Provides the package for an upgrade that names none: the files of the fleetctl that runs it.
import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { capabilitiesOf, FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { ARCHITECTURE_NAMES, chooseNode, fromNodeArchitecture, ownRecipe, tarballOf } from '../package/index.ts'
import { openPackage, type Package } from './package.ts'
import type { Host } from './survey.ts'

/** The architecture of most hosts, as Node names it. Hosts that cannot upgrade themselves announce none. */
export function commonArchitecture(hosts: readonly Pick<Host, 'features'>[]): string | undefined {
  const all = hosts.flatMap(host => capabilitiesOf(host).agentArchitecture ?? []).sort()
  const count = (name: string): number => all.lastIndexOf(name) - all.indexOf(name)
  return [...new Set(all)].sort((a, b) => count(b) - count(a))[0]
}

export async function openOwnPackage(context: Context, hosts: readonly Host[]): Promise<Package> {
  const wanted = commonArchitecture(hosts) ?? process.arch
  // The Debian package and the tarball are rolled out as they are, with the Node that was chosen for them.
  const build = import.meta.dirname
  if (wanted === process.arch && existsSync(join(build, 'node'))) return openPackage(build, context.signal)
  const architecture = fromNodeArchitecture(wanted)
  if (architecture === undefined)
    throw new FleetError(
      'refused',
      `cannot assemble a package for ${wanted}, only for ${ARCHITECTURE_NAMES.join(', ')}; pass the path of one`,
    )
  // Members do not announce their libraries, and a rollout installs none.
  const runtime = await chooseNode(context, { architecture, versions: [] })
  const scratch = await mkdtemp(join(tmpdir(), 'fleetctl-package-'))
  try {
    await writeFile(join(scratch, 'fleetd.tar'), await tarballOf(ownRecipe(runtime)))
    return await openPackage(join(scratch, 'fleetd.tar'), context.signal)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}
