import type { NodeId } from '../../../protocol/index.ts'
import type { Permit } from './value.ts'

/** Returns the roster entry that a permit belongs to: the holder's own, or that of the host the holder replaces. */
export const rosterIdOf = ({ node, seat }: Pick<Permit, 'node' | 'seat'>): NodeId => seat ?? node
