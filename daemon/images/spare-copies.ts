import * as z from 'zod'
import type { MemberSnapshot } from '../../membership/index.ts'
import {
  capabilitiesOf,
  type Digest,
  FleetError,
  fields,
  isReachable,
  LIMITS,
  type NodeId,
  type SpareCopy,
  type SpareCopyProgress,
  toFleetError,
} from '../../protocol/index.ts'
import { timeLimit, unlessAborted } from '../base/time-limit.ts'
import { type Network, needsRelay } from '../network/index.ts'
import { defineRpc, message } from '../network/rpc/define.ts'
import type { Holders } from './holders.ts'
import type { ImageFetcher } from './types.ts'

/** How long to wait for a copy to finish before answering a request with the current progress. */
const ANSWER_AFTER_MS = 500
const REQUEST_TIMEOUT_MS = 3_000
/** A copy that makes no progress for this long is given up. */
const STALL_MS = 10_000
/** A copy is cancelled if nobody polls its progress for this long. The chunks fetched so far are kept. */
const ABANDONED_AFTER_MS = 5_000
const MAX_CONCURRENT_COPIES = 4
const MAX_CANDIDATES = 3

const answerSchema = z.object({ done: fields.counter, total: fields.counter, isWhole: z.boolean() })
type Answer = z.infer<typeof answerSchema>
const SPARE_COPY = defineRpc('spare-copy', {
  request: message(fields.digest, LIMITS.record),
  response: message(answerSchema, LIMITS.record),
})

/**
 * Copies an image to a second member before a rollout, so that the rollout survives the loss of the only holder. Unlike
 * a replica, the copy needs no signed order and is garbage-collected like any other image.
 */
export interface SpareCopies {
  /**
   * Resolves once two live members have the image, or all attempts to copy it have failed. `prefer` lists the hosts to
   * try first, because they will need the image anyway.
   */
  ensure(
    image: Digest,
    prefer: readonly NodeId[],
    options: { signal: AbortSignal; onProgress(progress: SpareCopyProgress): void },
  ): Promise<SpareCopy>
  /**
   * Returns the member that asked this node to copy the image. That member probably has the image, even if its health
   * report does not say so yet.
   */
  requesters(image: Digest): readonly NodeId[]
}

export interface SpareCopiesInit {
  readonly network: Pick<Network, 'self' | 'serve' | 'request' | 'routeTo'>
  readonly members: () => readonly MemberSnapshot[]
  readonly holders: Pick<Holders, 'live'>
  readonly images: Pick<ImageFetcher, 'learn' | 'fetch'>
  readonly has: (chunk: Digest) => boolean
  readonly hasRoom: (bytes: number) => Promise<boolean>
}

export function createSpareCopies(init: SpareCopiesInit): SpareCopies {
  const { network } = init
  const holder = createHolder(init)
  SPARE_COPY.serve(network, (image, from) => holder.answer(from, image))

  async function ask(node: NodeId, image: Digest, signal: AbortSignal): Promise<Answer> {
    if (node === network.self) return holder.answer(node, image)
    return SPARE_COPY.call(network, node, image, timeLimit(REQUEST_TIMEOUT_MS, signal))
  }

  async function copyTo({ id, name }: MemberSnapshot, image: Digest, options: Parameters<SpareCopies['ensure']>[2]) {
    let best = { done: 0, at: performance.now() }
    for (;;) {
      options.signal.throwIfAborted()
      const { done, total, isWhole } = await ask(id, image, options.signal)
      if (isWhole) return
      options.onProgress({ name, done, total })
      if (done > best.done) best = { done, at: performance.now() }
      if (performance.now() - best.at > STALL_MS)
        throw new FleetError('timeout', `copying the image made no progress for ${STALL_MS / 1000} s`)
    }
  }

  return {
    requesters: holder.requesters,
    async ensure(image, prefer, options) {
      const live = init.holders.live(image)
      const holders = live.map(({ name }) => name)
      if (live.length !== 1) return { holders, problems: [] }
      const problems: string[] = []
      for (const member of candidates(init, live[0]!.id, prefer)) {
        try {
          await copyTo(member, image, options)
          return { holders: [...holders, member.name], problems: [] }
        } catch (error) {
          options.signal.throwIfAborted()
          const { code, message } = toFleetError(error)
          problems.push(`${member.name}: ${message}`)
          // Stop if this copy timed out and a copy to another member also failed: the source is probably at fault.
          if (code === 'timeout' && problems.length > 1) break
        }
      }
      return { holders, problems }
    },
  }
}

/**
 * Lists the members to copy the image to. Members that need the image anyway come first, ordered by distance from the
 * holder.
 */
function candidates(init: SpareCopiesInit, holder: NodeId, prefer: readonly NodeId[]): MemberSnapshot[] {
  const { network } = init
  const members = init.members()
  const { zone, addresses = [] } = members.find(({ id }) => id === holder) ?? {}
  /** How many NATs (0 to 2) the image would cross on its way from `holder` to `member`. */
  const uplinks = (member: MemberSnapshot): number => {
    const count = Number(needsRelay(addresses)) + Number(needsRelay(member.addresses))
    return count === 2 && holder === network.self && network.routeTo(member.id) === 'direct' ? 0 : count
  }
  const places = new Map(prefer.map((node, place) => [node, place] as const).reverse())
  const rank = (member: MemberSnapshot): number => {
    const place = places.get(member.id) ?? -1
    const tier = 4 * Number(member.status !== 'alive') + 2 * Number(place < 0) + Number(member.zone !== zone)
    return (3 * tier + uplinks(member)) * (prefer.length + 1) + Math.max(0, place)
  }
  return members
    .filter(member => member.id !== holder && isReachable(member) && member.class !== 'intermittent' && !member.full)
    .filter(member => capabilitiesOf(member).keepsSpareCopies)
    .map(member => ({ member, rank: rank(member) }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, MAX_CANDIDATES)
    .map(({ member }) => member)
}

interface Copy {
  readonly requester: NodeId
  readonly abandoned: NodeJS.Timeout
  readonly progress: { done: number; total: number }
  readonly complete: Promise<true>
}

/** Handles copy requests on the receiving node. As with any fetch, only images that the fleet trusts are accepted. */
function createHolder({ images, has, hasRoom }: SpareCopiesInit) {
  const copies = new Map<Digest, Copy>()

  async function fetch(image: Digest, progress: Copy['progress'], signal: AbortSignal): Promise<true> {
    const { index } = await images.learn(image, signal)
    const lacking = index.reduce((sum, { digest, length }) => sum + (has(digest) ? 0 : length), 0)
    if (lacking > 0 && !(await hasRoom(lacking)))
      throw new FleetError('no-space', 'its image store has no room for a copy of the image')
    await images.fetch(image, { signal, onProgress: ({ done, total }) => Object.assign(progress, { done, total }) })
    return true
  }

  function begin(requester: NodeId, image: Digest): Copy {
    if (copies.size >= MAX_CONCURRENT_COPIES)
      throw new FleetError('unavailable', 'it is already replicating the maximum number of images')
    const cancel = new AbortController()
    const abandoned = setTimeout(() => {
      cancel.abort()
      copies.delete(image)
    }, ABANDONED_AFTER_MS).unref()
    const progress = { done: 0, total: 0 }
    const copy = { requester, abandoned, progress, complete: fetch(image, progress, cancel.signal) }
    copies.set(image, copy)
    return copy
  }

  return {
    requesters: (image: Digest): NodeId[] => (copies.has(image) ? [copies.get(image)!.requester] : []),
    async answer(from: NodeId, image: Digest): Promise<Answer> {
      const copy = copies.get(image) ?? begin(from, image)
      copy.abandoned.refresh()
      let isOver = true
      try {
        isOver = (await unlessAborted(copy.complete, timeLimit(ANSWER_AFTER_MS))) === true
        return { ...copy.progress, isWhole: isOver }
      } finally {
        if (isOver && copies.get(image) === copy) {
          clearTimeout(copy.abandoned)
          copies.delete(image)
        }
      }
    },
  }
}
