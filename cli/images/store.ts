// The `image` commands that need no key.

import type { FetchProgress, ImageDiff, ImagePeers, ImageView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { bar, progressLine } from '../output/progress.ts'
import { fields, type TableColumn, tableFor } from '../output/table.ts'
import { plain, plural, short, size } from '../output/text.ts'

const IMAGE_LIST_COLUMNS: readonly TableColumn<ImageView>[] = [
  { head: 'IMAGE', cell: image => `${image.name}:${image.version}` },
  { head: 'DIGEST', cell: image => short(image.digest) },
  { head: 'KIND', cell: image => image.kind, wide: true },
  { head: 'SIZE', cell: image => size(image.size), align: 'right' },
  { head: 'CHUNKS', cell: image => String(image.chunks), align: 'right', wide: true },
  {
    head: 'HERE',
    cell: image =>
      image.held >= image.chunks
        ? { text: 'whole', tint: 'green' }
        : { text: `${Math.floor((100 * image.held) / image.chunks)}%`, tint: 'yellow' },
  },
  {
    head: 'COPIES',
    cell({ copies }) {
      if (copies === null) return ''
      const whole = copies.keepers.filter(replica => replica.whole).length
      return { text: `${whole} of ${copies.wanted}`, tint: whole < copies.wanted ? 'yellow' : 'green' }
    },
  },
  { head: 'KEPT', cell: image => image.kept.join(' ') },
  {
    head: 'SIGNED',
    cell: image => (image.endorsed ? { text: 'yes', tint: 'green' } : { text: 'no', tint: 'red' }),
  },
]

export async function imageList(context: Context): Promise<void> {
  const answer = await context.client.call('GET /v1/images')
  const sorted = [...answer.images].sort((a, b) => (`${a.name}:${a.version}` < `${b.name}:${b.version}` ? -1 : 1))
  context.show(answer, () =>
    sorted.length === 0
      ? 'no images yet; make one with: fleetctl image build DIR --name NAME --version VERSION'
      : tableFor(context, IMAGE_LIST_COLUMNS, sorted),
  )
}

export async function imageInspect(context: Context, ref: string): Promise<void> {
  const image = await context.client.call('GET /v1/images/:ref', { params: { ref } })
  const { manifest } = image
  context.show(image, () =>
    fields(context, [
      ['image', `${image.name}:${image.version}`],
      ['digest', image.digest],
      ['kind', image.kind],
      ['size', `${size(image.size)} in ${plural(image.chunks, 'chunk')}, ${image.held} of them here`],
      ['signed by', image.endorsers.join(' ') || 'none'],
      ['trusted', image.endorsed ? 'yes' : 'no: not signed by a publisher in the policy'],
      ['labels', pairs(manifest.labels)],
      ...Object.entries(manifest.provenance).map(
        ([name, value]) => [name, typeof value === 'string' ? value : pairs(value ?? {})] as const,
      ),
      ['requires', pairs(manifest.requires)],
      ['barrier', manifest.barrier ? 'yes: hosts may not skip this image when upgrading' : 'no'],
      ['reversible', manifest.reversible ? 'yes' : 'no'],
    ]),
  )
}

const pairs = (record: Readonly<Record<string, string>>): string =>
  Object.entries(record)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ')

export async function imageDiff(context: Context, from: string, to: string): Promise<void> {
  const diff = await context.client.call('GET /v1/images/:ref/diff', { params: { ref: to }, query: { since: from } })
  const { changes, total } = diff
  context.show(diff, () =>
    [
      `${imageTitle(diff.from)} to ${imageTitle(diff.to)}: ${total === 0 ? 'the same content' : `${plural(total, 'path')} changed`}`,
      ...changes.map(({ path, what }) => `  ${what.padEnd(9)}${plain(path)}`),
      ...(total > changes.length ? [`  and ${total - changes.length} more`] : []),
      ...upgradeLines(diff),
    ].join('\n'),
  )
}

function upgradeLines({ lacking, transfer }: ImageDiff): string[] {
  if (lacking.chunks === 0) return ['A host upgrading from the first image to the second downloads nothing.']
  const lacks = `A host upgrading from the first image to the second is missing ${size(lacking.bytes)} in ${plural(lacking.chunks, 'chunk')}.`
  if (transfer == null) {
    const remedy = transfer === null ? 'repair both images with "fleetctl image verify --repair"' : 'upgrade the daemon'
    return [lacks, `Patches and compression can make the download much smaller. For an estimate, ${remedy}.`]
  }
  const downloads = `With patches and compression, it downloads about ${size(transfer.bytes)}`
  const [least, most] = [size(transfer.fastLink.minBytes), size(transfer.fastLink.maxBytes)]
  if (least === most && most === size(transfer.bytes)) return [lacks, `${downloads}.`]
  return [
    lacks,
    `${downloads} if the source is in another zone or a download limit is set.`,
    `Within a zone and without a download limit, fleetd optimizes for speed rather than bandwidth, so the host downloads ${least === most ? `about ${most}` : `${least} to ${most}`}.`,
  ]
}

const imageTitle = ({ name, version, digest }: { name: string; version: string; digest: string }): string =>
  `${name}:${version} (${short(digest)})`

export async function imageFetch(context: Context, ref: string): Promise<void> {
  const line = progressLine(context)
  const began = performance.now()
  const result = await context.client
    .stream('POST /v1/images/:ref/fetch', { params: { ref } }, progress => {
      if (context.json) context.emit(progress)
      else line.draw(fetchProgressText(progress))
    })
    .finally(line.clear)
  const seconds = (performance.now() - began) / 1000
  context.show(
    result,
    () =>
      `${ref}: ${size(result.total)} fetched and verified in ${seconds.toFixed(1)} s (${size(result.reused)} reused from local data)`,
  )
}

function fetchProgressText({ done, total, rate, etaSeconds, peers }: FetchProgress): string {
  const eta = etaSeconds === null ? '' : `, ${Math.ceil(etaSeconds)} s to go`
  return `${bar(done / Math.max(1, total))} ${size(done)} of ${size(total)}, ${size(rate)}/s from ${plural(peers, 'peer')}${eta}`
}

/** The maximum number of damaged chunks listed in the error message. The JSON output has all of them. */
const MAX_LISTED_CHUNKS = 3

export async function imageVerify(context: Context, ref: string, options: { repair?: true }): Promise<number> {
  const line = progressLine(context)
  const result = await context.client
    .stream(
      'POST /v1/images/:ref/verify',
      { params: { ref }, query: { repair: options.repair === true ? 'true' : 'false' } },
      ({ done, total }) =>
        line.draw(
          total === null ? `verifying: ${size(done)}` : `verifying ${bar(done / Math.max(1, total))} ${size(done)}`,
        ),
    )
    .finally(line.clear)
  const { chunks, missing, repaired } = result
  const good = result.damaged.length + missing === repaired
  const repairNote = repaired === 0 ? '' : `; repaired ${repaired} from peers`
  if (context.json || good) context.show(result, () => `${ref}: all ${chunks} chunks match their digests${repairNote}`)
  if (good) return 0
  const which = result.damaged.slice(0, MAX_LISTED_CHUNKS).map(digest => digest.slice(0, 12))
  const damaged =
    which.length === 0 ? '' : ` (${which.join(', ')}${result.damaged.length > MAX_LISTED_CHUNKS ? ', ...' : ''})`
  throw new FleetError(
    'corrupt',
    `${ref}: ${result.damaged.length} of ${chunks} chunks are damaged${damaged} and ${missing} are missing; ${options.repair === true ? `repaired ${repaired}, but no reachable member has the rest` : `get them from other members with: fleetctl image verify --repair ${ref}`}`,
    { detail: { damaged: result.damaged, missing: result.missing } },
  )
}

/** Returns the action of `image pin` (true) or `image unpin` (false). */
export const imagePin =
  (wanted: boolean) =>
  async (context: Context, ref: string): Promise<void> => {
    const { client } = context
    const result = wanted
      ? await client.call('POST /v1/images/:ref/pin', { params: { ref } })
      : await client.call('POST /v1/images/:ref/unpin', { params: { ref } })
    context.show(
      result,
      () =>
        `${result.name}:${result.version} ${wanted ? 'is pinned on this host' : 'is unpinned, and may be removed when space is needed'}`,
    )
  }

export async function imageRemove(context: Context, ref: string): Promise<void> {
  const result = await context.client.call('POST /v1/images/:ref/remove', { params: { ref } })
  context.show(result, () => `${result.name}:${result.version} was removed from this host; ${size(result.bytes)} freed`)
}

export async function imageGc(context: Context, options: { all?: true; dryRun?: true }): Promise<void> {
  const result = await context.client.call('POST /v1/images/gc', {
    body: { all: options.all === true, dryRun: options.dryRun === true },
  })
  context.show(result, () => {
    const { images, chunks, bytes, dryRun, used, quota, free, minFree } = result
    const lines = images.map(({ name, version }) => `${dryRun ? 'would remove' : 'removed'} ${name}:${version}`)
    return [
      ...lines,
      `${plural(chunks, 'chunk')}, ${size(bytes)} ${dryRun ? 'would be freed' : 'freed'}`,
      `the store uses ${size(used)} of ${size(quota)}; the disk has ${size(free)} free, of which ${size(minFree)} is reserved`,
    ].join('\n')
  })
}

type Peer = ImagePeers['peers'][number]

const peerColumns = (copies: ImagePeers['copies']): readonly TableColumn<Peer>[] => [
  { head: 'NAME', cell: peer => peer.name },
  { head: 'RECEIVED', cell: peer => size(peer.bytes), align: 'right' },
  { head: 'SENT', cell: peer => size(peer.sent), align: 'right' },
  { head: 'OFFERS', cell: peer => (peer.offers ? 'yes' : 'no') },
  { head: 'KEEPS', cell: peer => (copies?.keepers.some(({ node }) => node === peer.node) === true ? 'yes' : '') },
  { head: 'BANNED', cell: peer => (peer.banned ? { text: 'sent bad bytes', tint: 'red' } : '') },
]

/** Summarizes which members hold a replica, including the connected daemon, and whether each replica is complete. */
function replicaSummary({ wanted, keepers }: NonNullable<ImagePeers['copies']>): string {
  const named = keepers.map(({ name, zone, whole }) => `${name} (zone ${zone}${whole ? '' : ', incomplete'})`)
  const whole = keepers.filter(replica => replica.whole).length
  return `${whole} of ${wanted} copies: ${named.join(', ') || 'no member can hold a replica now'}`
}

export async function imagePeers(context: Context, ref: string): Promise<void> {
  const answer = await context.client.call('GET /v1/images/:ref/peers', { params: { ref } })
  const { peers, copies } = answer
  context.show(answer, () =>
    [
      peers.length === 0 ? 'no peer has this image' : tableFor(context, peerColumns(copies), peers),
      ...(copies === null ? [] : [replicaSummary(copies)]),
    ].join('\n'),
  )
}
