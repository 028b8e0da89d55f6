import {
  type AppView,
  type Digest,
  type Manifest,
  type NodeId,
  type Release,
  UNDEPLOY_VERSIONS,
} from '../../../protocol/index.ts'
import { openTree, Warnings } from '../../../protocol/tree/index.ts'
import type { Context } from '../../context.ts'
import { measure } from '../../images/build/index.ts'
import type { Signer } from '../../trust/signer.ts'
import { type Host, preflight, rosterOf } from '../deploy/preflight.ts'
import { manifestOf, publish, releaseManifest } from '../deploy/release.ts'

export interface Removal {
  readonly image: Digest
  readonly manifest: Manifest
  /** Every host that may have the app or its data. */
  readonly asked: readonly Host[]
  /** The hosts that the plan is for, and those of them that it lists. */
  readonly chosen: readonly Host[]
  readonly hosts: readonly NodeId[]
}

/** Publishes the empty release that undeploys an app, and chooses the hosts for its plan. */
export async function prepareRemoval(context: Context, signer: Signer, app: AppView, purge: boolean): Promise<Removal> {
  const { app: layer, group } = app
  const empty = openTree([], new Warnings())
  const measured = await measure(context, { kind: 'tree', ...empty, close: async () => undefined })
  const run = purge ? {} : await keptVolumes(context, app)
  const release = { layer, run, secrets: {}, select: {}, undeploy: purge ? 'purge' : 'keep-data' } as const
  const manifest = releaseManifest(layer, UNDEPLOY_VERSIONS[release.undeploy], measured.fields, release)
  const asked = await preflight(context, { group, layer }, manifest)
  const holders = asked.filter(({ hasLayer }) => hasLayer)
  const isUp = ({ node }: Host): boolean => app.hosts.find(host => host.node === node)?.reachable !== false
  // A plan needs at least one reachable host. If no reachable host has the app, add another host of the group.
  const chosen = holders.some(isUp) ? holders : [...holders, ...asked.filter(isUp).slice(0, 1)]
  const hosts = rosterOf(chosen) ?? chosen.map(({ node }) => node)
  return { image: await publish(context, signer, measured, manifest), manifest, asked, chosen, hosts }
}

/** Hosts ignore these settings. They let placement put a later app of the stack on the host that has the volumes. */
async function keptVolumes(context: Context, { target }: AppView): Promise<Release['run']> {
  const { stack, sharedVolumes } = (target && (await manifestOf(context, target.digest)))?.release?.run ?? {}
  return sharedVolumes === undefined ? {} : { stack, sharedVolumes }
}
