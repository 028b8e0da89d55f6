import type { MemberSnapshot } from '../../membership/index.ts'
import { type Address, millis, type NodeId } from '../../protocol/index.ts'

/** A member that is there and of which nothing more is known than what is given. */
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
