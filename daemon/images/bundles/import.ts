import {
  type Digest,
  FleetError,
  open,
  openPlan,
  type Plan,
  POLICY,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { type BundleHead, type BundleSource, readBundle, type StoredImage } from '../../../rollout/index.ts'
import { type BundleContext, titleOf } from './context.ts'
import { importPatch } from './import-patch.ts'

/** The maximum number of concurrent chunk writes. It keeps the disk busy while the next chunk is read and hashed. */
const MAX_CONCURRENT_WRITES = 8

export interface BundleImport {
  readonly image: StoredImage
  /** The number of chunks imported from the bundle, not counting those that were already in the store. */
  readonly newChunks: number
  /** How many of the bundle's policies were new. */
  readonly policies: number
  /** The bundle's plans, verified but not started. */
  readonly plans: readonly Statement<Plan>[]
}

/**
 * Imports a bundle's image after verifying its signature. Each chunk is stored and offered to peers as soon as it is
 * verified, so an interrupted import can resume. Throws `corrupt`, `too-large`, `unauthorized` or `refused` for a bad
 * bundle, and `no-space` if the image does not fit.
 */
export async function importBundle(
  context: BundleContext,
  source: BundleSource,
  options: { signal: AbortSignal; onProgress: (progress: { done: number; total: number }) => void },
): Promise<BundleImport> {
  const parts = readBundle(source, digest => context.store.image(digest)?.index)
  try {
    const { value: head } = await parts.next()
    if (head?.type !== 'head') throw new FleetError('corrupt', 'the bundle is damaged: it does not start with a header')
    const { fleet } = context.trust.demand()
    if (head.fleet !== fleet)
      throw new FleetError(
        'unauthorized',
        `the bundle is for fleet ${head.fleet.slice(0, 12)}, but this daemon is a member of fleet ${fleet.slice(0, 12)}`,
      )
    return await context.during(head.image, () => take(context, head, parts, options))
  } finally {
    await parts.return(undefined)
  }
}

async function take(
  { store, trust, images, pushes, acceptPolicy, assertPossible }: BundleContext,
  head: BundleHead,
  parts: ReturnType<typeof readBundle>,
  { signal, onProgress }: Parameters<typeof importBundle>[2],
): Promise<BundleImport> {
  const writing = new Set<Promise<void>>()
  const plans: Statement<Plan>[] = []
  let signed: { digest: Digest; bytes: Uint8Array; endorsement: Uint8Array } | undefined
  let image: StoredImage | undefined
  let policies = 0
  let newChunks = 0
  let done = 0
  let total = 0
  try {
    for await (const part of parts) {
      signal.throwIfAborted()
      switch (part.type) {
        case 'head':
          break
        case 'statement':
          if (part.kind === 'policy') policies += Number(await takePolicy(trust, acceptPolicy, part.bytes))
          else if (part.kind === 'plan') {
            const plan = openPlanFor(head.image, trust, part.bytes)
            assertPossible(plan)
            plans.push(plan)
          } else if (part.kind === 'push') {
            // Skip an invalid push, because another push may still authorize the image. `assertTrusted` checks that
            // below.
            await pushes.importPush(part.bytes).catch(error => {
              if (!['unauthorized', 'refused'].includes(toFleetError(error).code)) throw error
            })
          } else part.kind satisfies never
          break
        case 'image':
          // Check trust before reading the index, which may be large.
          images.assertTrusted(part.digest, part.endorsement, titleOf(part))
          signed = part
          break
        case 'index': {
          const carried = new Set(part.chunks.map(at => part.refs[at]!.digest))
          const absent = part.refs.filter(({ digest }) => !carried.has(digest) && !store.has(digest)).length
          if (absent > 0) throw incomplete(absent, part.refs.length, head.since, store)
          total = part.size
          image = await images.admit(signed!.digest, {
            manifest: signed!.bytes,
            index: part.bytes,
            endorsement: signed!.endorsement,
          })
          break
        }
        case 'chunk': {
          const ref = image!.index[part.at]!
          if (!store.has(ref.digest)) {
            const chunk = await part.take()
            newChunks += 1
            // A failed write stays in the set, so that the next wait throws its error.
            const write = store.put(chunk).then(() => {
              images.offer(image!, part.at)
              writing.delete(write)
            })
            write.catch(() => undefined) // awaited below
            writing.add(write)
            if (writing.size >= MAX_CONCURRENT_WRITES) await Promise.race(writing)
          }
          done += ref.length
          onProgress({ done, total })
          break
        }
        case 'patch': {
          const onDone = (bytes: number): void => onProgress({ done: bytes, total })
          newChunks = await importPatch({ store, images }, image!, head.since, part.windows, { signal, onDone })
          break
        }
        default:
          part satisfies never
      }
    }
    await Promise.all(writing)
  } catch (error) {
    await Promise.allSettled(writing)
    throw toFleetError(error)
  }
  return { image: image!, newChunks, policies, plans }
}

/**
 * Imports a policy, and returns whether it was new. Throws `unauthorized` or `conflict` if it does not belong to this
 * fleet's policy chain.
 */
async function takePolicy(
  trust: BundleContext['trust'],
  accept: BundleContext['acceptPolicy'],
  bytes: Uint8Array,
): Promise<boolean> {
  const { fleet, chain } = trust.demand()
  const policy = open(POLICY, fleet, bytes)
  if (policy.body.version > chain.length + 1)
    throw new FleetError(
      'conflict',
      `the bundle's policies begin at version ${policy.body.version}, but this host has only versions up to ${chain.length}; connect the host to another member, or import an older bundle first`,
    )
  const known = chain[policy.body.version - 1]
  if (known === undefined) {
    await accept(bytes)
    return true
  }
  if (known.id !== policy.id)
    throw new FleetError(
      'conflict',
      `policy ${policy.body.version} in the bundle differs from this fleet's policy of that version`,
    )
  return false
}

/** Verifies that a plan is signed by an operator and is for this image. */
function openPlanFor(image: Digest, trust: BundleContext['trust'], bytes: Uint8Array): Statement<Plan> {
  const plan = openPlan(trust.demand(), bytes)
  if (plan.body.image !== image)
    throw new FleetError('corrupt', 'the bundle contains a plan for a different image than the bundled one')
  return plan
}

function incomplete(absent: number, chunks: number, since: Digest | null, store: BundleContext['store']): FleetError {
  const what = `cannot import the bundle: ${absent} of the ${chunks} chunks of its image are neither in the bundle nor on this host`
  if (since === null) return new FleetError('refused', `${what}: the bundle was not made by fleetctl image export`)
  const base = store.image(since)
  const before = base === undefined ? `image ${since.slice(0, 12)}` : titleOf(base)
  return new FleetError(
    'refused',
    `${what}: the bundle was exported with --since ${before}, which is not complete on this host; import that base image first, or export the image without --since`,
  )
}
