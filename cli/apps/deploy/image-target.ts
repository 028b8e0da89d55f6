// Collects the facts about the fleet that determine which platforms of a container image to deploy.
import { capabilitiesOf, hostPlatform, type MemberView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { ImageTarget } from '../../images/build/container/platforms.ts'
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
