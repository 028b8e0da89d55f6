import { createMemberDirectory, type MemberDirectory } from '../../daemon/cluster/members/directory.ts'
import type { MemberSnapshot } from '../../membership/index.ts'
import { type Address, millis, type NodeId, seededRandom } from '../../protocol/index.ts'

/** A live member with defaults for all fields that are not given. */
export const memberView = (name: string, known: Partial<MemberSnapshot> = {}): MemberSnapshot => ({
  id: `id-of-${name}` as NodeId,
  name,
  addresses: ['/ip4/192.0.2.7/tcp/7946' as Address],
  status: 'alive',
  class: 'cloud',
  zone: 'default',
  group: 'default',
  tags: {},
  epoch: 1,
  version: '1.0.0',
  features: [],
  layers: [],
  services: [],
  promises: [],
  health: 'unknown',
  reason: '',
  taint: [],
  drained: null,
  images: [],
  whole: [],
  inventory: null,
  full: false,
  rttMs: null,
  coordinate: null,
  replaces: null,
  since: millis(0),
  ...known,
})

/** Creates a real member directory backed by `members`, which the test may modify later. */
export function directoryOf(members: readonly object[]): MemberDirectory {
  const list = () => members.map(member => ({ ...memberView(''), ...member }))
  const directory = createMemberDirectory(seededRandom(1))
  directory.attach({ members: list, find: (node: NodeId) => list().find(({ id }) => id === node) } as never)
  return directory
}
