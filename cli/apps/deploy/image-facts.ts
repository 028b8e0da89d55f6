// Finds out which platforms of a container image the fleet needs, and whether the image checks its own health.
import { json } from 'node:stream/consumers'
import * as z from 'zod'
import { capabilitiesOf, hostPlatform, type MemberView, settings } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { ImageTarget } from '../../images/build/container/platforms.ts'
import type { ContentBlob } from '../../images/build/content.ts'
import type { Measured } from '../../images/build/index.ts'
import type { DeployFile } from '../file/file.ts'
import { findApp } from '../group.ts'
import { manifestOf } from './release.ts'

export async function imageTargetOf(context: Context, file: DeployFile, group: string): Promise<ImageTarget> {
  return {
    // Only hosts with the agent layer (fleetd's self-upgrade) advertise their CPU architecture. Skip the others.
    hosts: (await hostsFor(context, file, group)).flatMap(host => {
      const architecture = capabilitiesOf(host).agentArchitecture
      return architecture === undefined ? [] : [{ name: host.name, platform: hostPlatform(architecture) }]
    }),
    async currentBlobs() {
      const target = (await findApp(context, file.layer, group))?.target
      const manifest = target == null ? undefined : await manifestOf(context, target.digest)
      return manifest?.blobs?.map(([digest]) => digest) ?? []
    },
  }
}

/** Lists the hosts that the deploy file selects. Includes failed hosts, so an outage does not change the release. */
async function hostsFor({ client, signal }: Context, { placement, rollout }: DeployFile, group: string) {
  const { members } = await client.call('GET /v1/members')
  const hosts = members.filter(
    ({ name, status, group: own }) => own === group && status !== 'left' && (placement?.hosts?.includes(name) ?? true),
  )
  const tags = placement?.tags ?? rollout.select
  if (tags === undefined) return hosts
  const { compileFilter, tagConditions } = await import('../../../protocol/patterns/index.ts')
  return (await compileFilter(tagConditions<MemberView>(tags)))(hosts, signal)
}

const reference = z.object({ digest: z.string() })
const documentSchema = z.union([z.object({ manifests: z.array(reference) }), z.object({ config: reference })])
const configSchema = z.object({ config: z.object({ Healthcheck: settings.healthcheckSchema }) })

/** fleetctl does not download a fleet:// image, so whether that has a HEALTHCHECK is `unknown`. */
export type Healthcheck = 'present' | 'absent' | 'unknown'

/** Whether a release has `run.checks`, or a HEALTHCHECK in its image. */
export async function healthcheckOf({ run }: DeployFile, measured: Measured): Promise<Healthcheck> {
  if (run.checks.length > 0) return 'present'
  if (measured.fields.kind !== 'oci' || run.healthcheck === false) return 'absent'
  if ('stored' in measured || measured.parts.some(part => 'storedIn' in part)) return 'unknown'
  const blobs = measured.parts.flatMap(part => ('blob' in part ? [part.blob] : []))
  return (await hasHealthcheck(blobs[0]!, blobs)) ? 'present' : 'absent'
}

/** Whether an OCI manifest, or every platform of an OCI index, defines a HEALTHCHECK. */
async function hasHealthcheck(root: ContentBlob, blobs: readonly ContentBlob[]): Promise<boolean> {
  const find = ({ digest }: z.infer<typeof reference>): ContentBlob =>
    blobs.find(blob => `sha256:${blob.digest}` === digest)!
  const document = documentSchema.parse(await json(root.bytes()))
  if ('manifests' in document)
    return (await Promise.all(document.manifests.map(entry => hasHealthcheck(find(entry), blobs)))).every(Boolean)
  const { data } = configSchema.safeParse(await json(find(document.config).bytes()))
  return settings.healthcheckCommand(data?.config.Healthcheck) !== undefined
}
