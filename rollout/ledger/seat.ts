import type { NodeId } from '../../protocol/index.ts'
import type { Permit } from './value.ts'

/** The roster entry that a permit counts for: its holder, or the host that the holder was launched to replace. */
export const seatOf = ({ node, seat }: Pick<Permit, 'node' | 'seat'>): NodeId => seat ?? node
