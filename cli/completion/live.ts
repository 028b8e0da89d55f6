import type { MemberView } from '../../protocol/api/index.ts'
import type { ApiClient } from '../connection/client.ts'
import { short, size } from '../output/text.ts'
import type { Completion, Live } from './wanted.ts'

/** Fetches completion candidates from the daemon. `group` is the --group already on the command line. */
export async function liveNames(client: ApiClient, what: Live, group: string | undefined): Promise<Completion[]> {
  switch (what) {
    case 'node':
      return nodes(await members(client))
    case 'group':
      return counted(await members(client), member => [member.group])
    case 'zone':
      return counted(await members(client), member => [member.zone])
    case 'layer':
      return counted(await members(client), member => member.layers.map(({ layer }) => layer))
    case 'service': {
      const { services } = await client.call('GET /v1/services', { query: {} })
      return [...new Set(services.map(({ service }) => service))].map(word => ({ word, help: 'service' }))
    }
    case 'image': {
      const { images } = await client.call('GET /v1/images')
      return images.map(image => ({
        word: `${image.name}:${image.version}`,
        help: `${short(image.digest)}, ${size(image.size)}`,
      }))
    }
    case 'evidence': {
      const { evidence } = await client.call('GET /v1/evidence', { query: {} })
      return evidence.map(each => ({ word: each.digest.slice(0, 12), help: `${each.name}, ${each.reason}` }))
    }
    case 'generation': {
      const named = group ?? (await client.call('GET /v1/info')).group
      const { generations } = await client.call('GET /v1/rollouts/:group/history', { params: { group: named } })
      return generations.map(({ generation, image }) => ({ word: `${generation}`, help: image.version }))
    }
  }
}

const members = async (client: ApiClient): Promise<readonly MemberView[]> =>
  (await client.call('GET /v1/members')).members

/** Completes nodes by name, or by id if the name is not unique. */
function nodes(all: readonly MemberView[]): Completion[] {
  const sameName = new Map<string, number>()
  for (const { name } of all) sameName.set(name, (sameName.get(name) ?? 0) + 1)
  return all.map(({ name, id, status, group }) =>
    sameName.get(name) === 1
      ? { word: name, help: `${status}, group ${group}` }
      : { word: id, help: `${name}, ${status}, group ${group}` },
  )
}

function counted(all: readonly MemberView[], namesOf: (member: MemberView) => readonly string[]): Completion[] {
  const counts = new Map<string, number>()
  for (const member of all) for (const name of namesOf(member)) counts.set(name, (counts.get(name) ?? 0) + 1)
  return [...counts]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([word, count]) => ({ word, help: `${count} member${count === 1 ? '' : 's'}` }))
}
