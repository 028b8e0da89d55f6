import { setTimeout as wait } from 'node:timers/promises'
import {
  COPIES_ORDER,
  copiesOrderSchema,
  FleetError,
  type ImageCopies,
  type Millis,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { progressLine } from '../output/progress.ts'
import { readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'

interface Options {
  readonly copies?: number
  readonly detach?: true
}

const DEFAULT_COPIES = 3
const POLL_MS = 500

/** Signs an order that sets an image's replica count, and waits until the replicas are complete. */
export async function imageReplicate(
  context: Context,
  ref: string,
  { copies = DEFAULT_COPIES, detach }: Options,
): Promise<void> {
  const { client } = context
  const signer = await loadKey(context)
  const authority = await readAuthority(context)
  const { operators, publishers } = authority.policy
  if (![...operators, ...publishers].includes(signer.publicKey))
    throw new FleetError(
      'refused',
      `the key ${context.keyFile} is neither an operator nor a publisher of this fleet; choose a different key with --key`,
    )
  const { digest, name, version, orderedAt } = await client.call('GET /v1/images/:ref/copies', { params: { ref } })
  const body = checked(copiesOrderSchema, { image: digest, name, version, copies })
  // Of two orders that set an image's replica count, the one with the later timestamp wins. Date this order after the
  // previous one, even if that one is dated in the future.
  const at = Math.max(Date.now(), orderedAt + 1) as Millis
  const order = sign(COPIES_ORDER, authority.fleet, at, body, [signer])
  const params = { ref: digest }
  const taken = await client.call('POST /v1/images/:ref/copies', {
    params,
    body: { statement: toDocument(order.bytes) },
  })
  const image = copies === 0 || detach === true ? taken : await waitForReplicas(context, taken)
  context.show(image, () => summary(image, copies, detach === true))
}

/** Waits until every replica is complete. */
async function waitForReplicas(context: Context, first: ImageCopies): Promise<ImageCopies> {
  const line = progressLine(context)
  const params = { ref: first.digest }
  let image = first
  try {
    while (image.copies?.keepers.some(({ whole }) => !whole) === true) {
      const { wanted, keepers } = image.copies
      line.draw(`${keepers.filter(({ whole }) => whole).length} of ${wanted} copies complete`)
      await wait(POLL_MS, undefined, { signal: context.signal })
      image = await context.client.call('GET /v1/images/:ref/copies', { params })
    }
    return image
  } catch (error) {
    if (context.signal.aborted)
      context.hint(
        `Replication continues; check its progress with: fleetctl image peers ${first.name}:${first.version}`,
      )
    throw error
  } finally {
    line.clear()
  }
}

function summary({ name, version, copies }: ImageCopies, wanted: number, detached: boolean): string {
  const title = `${name}:${version}`
  if (copies === null) return `${title} is no longer replicated; any host may remove it when space is needed`
  const names = copies.keepers.map(replica => replica.name).join(', ')
  if (wanted === 0)
    return `${title} remains on ${names}, because it was pushed to the registry and still has a tag there`
  if (copies.keepers.length === 0)
    return `no member can hold a replica of ${title} now: members of class "intermittent" (often offline) and those with a full image store are excluded`
  const few =
    copies.keepers.length < copies.wanted
      ? `; the rest of the ${copies.wanted} requested copies will be created when a member joins or has free space`
      : ''
  return `${title} ${detached ? 'will be kept' : 'is kept'} by ${names}${few}`
}
