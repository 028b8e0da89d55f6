import type { Digest, NodeId, Push, Statement } from '../../../protocol/index.ts'

type PushStatement = Statement<Push>

/** The result of merging a push. */
export interface PushMergeResult {
  readonly news: boolean
  /** Pushes that were superseded or evicted. */
  readonly dropped: readonly PushStatement[]
}

/**
 * A last-writer-wins map from `repository:reference` to its newest push. Unless a size limit forces evictions, the
 * map's content does not depend on arrival order or on duplicates.
 */
export interface TagRegister {
  /** Whether this registry push is newer than the one stored for the same `repository:reference`. */
  isNews(push: PushStatement): boolean
  take(push: PushStatement): PushMergeResult
  /** The newest push for a tag or digest. The result may record that the tag or digest was deleted. */
  newest(repository: string, reference: string): PushStatement | undefined
  /** The newest push record of each tag and digest in a repository. */
  of(repository: string): readonly PushStatement[]
  /** The registry pushes whose tag or digest currently resolves to this image. */
  naming(image: Digest): readonly PushStatement[]
  get(id: Digest): PushStatement | undefined
  all(): readonly PushStatement[]
}

const isOlder = (a: PushStatement, b: PushStatement): boolean =>
  a.body.at < b.body.at || (a.body.at === b.body.at && a.id < b.id)

const isDeletedDigest = ({ body }: PushStatement): boolean => body.pushed === null && body.reference.includes(':')

/**
 * Creates a tag register. Above the total or per-node limit it evicts the oldest push, so one node cannot fill disks or
 * displace other nodes' pushes. Deletion records for digests are evicted first: image retention creates one for every
 * image that it removes, and they must not displace tags.
 */
export function createTagRegister(limits: { readonly pushes: number; readonly ofNode: number }): TagRegister {
  const repositories = new Map<string, Map<string, PushStatement>>()
  const byId = new Map<Digest, PushStatement>()
  const byImage = new Map<Digest, Set<PushStatement>>()
  const byNode = new Map<NodeId, Set<PushStatement>>()

  const add = (push: PushStatement): void => {
    const { repository, reference, node, pushed } = push.body
    byId.set(push.id, push)
    into(repositories, repository, () => new Map<string, PushStatement>()).set(reference, push)
    into(byNode, node, () => new Set<PushStatement>()).add(push)
    if (pushed !== null) into(byImage, pushed.image, () => new Set<PushStatement>()).add(push)
  }
  const remove = (push: PushStatement): void => {
    const { repository, reference, node, pushed } = push.body
    byId.delete(push.id)
    const references = repositories.get(repository)!
    references.delete(reference)
    if (references.size === 0) repositories.delete(repository)
    outOf(byNode, node, push)
    if (pushed !== null) outOf(byImage, pushed.image, push)
  }
  const oldest = (pushes: Iterable<PushStatement>): PushStatement | undefined => {
    let found: PushStatement | undefined
    for (const push of pushes) if (found === undefined || isOlder(push, found)) found = push
    return found
  }

  const newest = (repository: string, reference: string): PushStatement | undefined =>
    repositories.get(repository)?.get(reference)
  const isNews = (push: PushStatement): boolean => {
    const before = newest(push.body.repository, push.body.reference)
    return before === undefined || (before.id !== push.id && isOlder(before, push))
  }

  return {
    isNews,
    take(push) {
      if (!isNews(push)) return { news: false, dropped: [] }
      const { repository, reference, node } = push.body
      const before = newest(repository, reference)
      const dropped: PushStatement[] = []
      if (before !== undefined) {
        remove(before)
        dropped.push(before)
      }
      add(push)
      const ofNode = byNode.get(node)!
      const overLimit = ofNode.size > limits.ofNode ? [...ofNode] : byId.size > limits.pushes ? [...byId.values()] : []
      // Do not evict a deletion record that has just replaced a push: the deletion has yet to be stored and gossiped.
      const deletions = overLimit.filter(each => isDeletedDigest(each) && (each !== push || before === undefined))
      const surplus = oldest(deletions) ?? oldest(overLimit)
      if (surplus !== undefined) {
        remove(surplus)
        if (surplus === push) return { news: false, dropped }
        dropped.push(surplus)
      }
      return { news: true, dropped }
    },
    newest,
    of: repository => [...(repositories.get(repository)?.values() ?? [])],
    naming: image => [...(byImage.get(image) ?? [])],
    get: id => byId.get(id),
    all: () => [...byId.values()],
  }
}

function into<K, V>(map: Map<K, V>, key: K, make: () => V): V {
  let value = map.get(key)
  if (value === undefined) {
    value = make()
    map.set(key, value)
  }
  return value
}

function outOf<K, V>(map: Map<K, Set<V>>, key: K, value: V): void {
  const set = map.get(key)
  set?.delete(value)
  if (set?.size === 0) map.delete(key)
}
