import type { MemberSnapshot } from '../../../membership/index.ts'
import { type HostPromiseView, isReachable } from '../../../protocol/index.ts'

/**
 * Lists the last reported host promises of all members that have not left. A failed member's promises have the state
 * `unknown`.
 */
export function promisesOf(members: readonly MemberSnapshot[]): HostPromiseView[] {
  return members
    .filter(({ status }) => status !== 'left')
    .flatMap(({ id, name: nodeName, status, promises }) =>
      promises.map(({ name, state, reason, kept, brokenAt, repairedAt }): HostPromiseView => {
        return {
          promise: name,
          node: id,
          nodeName,
          status,
          ...(isReachable({ status }) ? { state, reason } : { state: 'unknown', reason: `${nodeName} is ${status}` }),
          kept: kept === undefined ? null : kept / 1000,
          brokenAt: brokenAt ?? null,
          repairedAt: repairedAt ?? null,
        }
      }),
    )
    .sort((a, b) => order(a.promise, b.promise) || order(a.nodeName, b.nodeName) || order(a.node, b.node))
}

const order = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)
