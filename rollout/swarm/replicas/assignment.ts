import type { Digest, NodeId } from '../../../protocol/index.ts'
import { keepersOf, type Place } from './keepers.ts'

/** An image that is to have copies. */
export interface WantedCopies {
  readonly image: Digest
  /** What it is called, without the version: versions share most of their chunks, so the same members keep them. */
  readonly name: string
  readonly copies: number
  /** A member that keeps it beside those. */
  readonly origin?: NodeId
}

/** A member that is here and stays. */
export interface KeeperCandidate extends Place {
  /** It has no room for more: what it holds in whole it keeps, and nothing else is left to it. */
  readonly full: boolean
  holds(image: Digest): boolean
}

/**
 * Who keeps what, decided from who is here: everybody who knows the same members comes to the same, so nobody has to be asked or told. Gives
 * the keepers of an image, the first in line first; `more` names those who are next in line too.
 */
export function createAssignment(
  candidates: readonly KeeperCandidate[],
): (wanted: WantedCopies, more?: number) => NodeId[] {
  const full = candidates.filter(candidate => candidate.full)
  const lines = new Map<string, readonly NodeId[]>()
  /** Without those who have no room for it, who are the same for nearly all images. */
  const lineOf = (name: string, out: ReadonlySet<KeeperCandidate>): readonly NodeId[] => {
    const key = [name, ...[...out].map(({ id }) => id)].join(' ')
    let line = lines.get(key)
    if (line === undefined) {
      const able = out.size === 0 ? candidates : candidates.filter(candidate => !out.has(candidate))
      line = keepersOf(name, able, able.length)
      lines.set(key, line)
    }
    return line
  }
  return ({ image, name, copies }, more = 0) => {
    const out = new Set(full.filter(candidate => !candidate.holds(image)))
    return lineOf(name, out).slice(0, copies + more)
  }
}
