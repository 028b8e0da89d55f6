// `data snapshot`, `restore`, `export`, `import` and `approve`.
import { setTimeout as sleep } from 'node:timers/promises'
import {
  ageText,
  cosign,
  DATA_ORDER,
  type DataAction,
  type DataOrder,
  type DataResult,
  dataApprovalsMissing,
  FleetError,
  type Statement,
  settings,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { showElapsed } from '../../output/progress.ts'
import { plain, size, span, stamp } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { type Signer, signerOf } from '../../trust/signer.ts'
import { readStatement, saveStatement } from '../../trust/statement-file.ts'
import { listed } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { findApp, requireApp } from '../group.ts'
import { type Candidate, candidatesFor, chooseSnapshot, keyOf, originOf, readData, shortId } from './choose.ts'
import { carryOut, type Place, placeOf, placesOf, signOrder } from './order.ts'
import { isStream, tarInput, withTarOutput } from './tar-file.ts'

const HEALTHY_WITHIN_MS = 2 * 60_000
const POLL_MS = 250
/** The member list may show the health from before the restore for this long. */
const GOSSIP_MS = 1_000

export interface DataFlags {
  readonly group?: string
  readonly node?: string
  readonly from?: string
  readonly sign?: string
  readonly allowDataLoss?: true
}

/** Saves the order if --sign asks for that, and otherwise carries it out and reports the result. */
export async function giveOrder(
  context: Context,
  signer: Signer,
  place: Place,
  action: DataAction,
  { sign, file }: { readonly sign?: string | undefined; readonly file?: string | undefined },
): Promise<number> {
  const order = signOrder(signer, place, action, sign !== undefined)
  return sign === undefined
    ? execute(context, signer, order, place.name, file)
    : save(context, signer, order, sign, true)
}

const missingFor = ({ authority }: Signer, { signers, body }: Statement<DataOrder>): number =>
  dataApprovalsMissing(authority.policy, signers, [{ layer: body.app, group: body.group }])

async function save(
  context: Context,
  signer: Signer,
  order: Statement<DataOrder>,
  file: string,
  fresh: boolean,
): Promise<number> {
  await saveStatement(file, order, { fresh })
  const needed = signer.authority.policy.threshold
  const signed = needed - missingFor(signer, order)
  context.show(
    { file, signed, needed },
    () => `${file} has ${signed} of ${needed} signatures; next: fleetctl data approve ${file}`,
  )
  return 0
}

async function execute(
  context: Context,
  signer: Signer,
  order: Statement<DataOrder>,
  host: string,
  file: string | undefined,
): Promise<number> {
  const { app, group, action } = order.body
  const source = 'source' in action && action.source?.type === 'fleet' ? action.source : undefined
  const repositories = source && (await readData(context, source.group, source.app)).repositories
  const key = keyOf(
    signer,
    repositories?.find(({ repository }) => repository === source?.repository),
  )
  if (action.type === 'export') {
    const bytes = await withTarOutput(context, file, tar => carryOut(context, signer, order, { ...tar, key }))
    if (!isStream(file))
      context.show({ app, group, host, file, bytes }, () => `wrote ${size(bytes)} of ${app} on ${host} to ${file}`)
    return 0
  }
  const result = await carryOut(
    context,
    signer,
    order,
    action.type === 'import' ? await tarInput(context, file) : { key },
  )
  printWarnings(context, (result.warnings ?? []).map(plain))
  if (action.type !== 'restore' && action.type !== 'import') {
    context.show({ app, group, host, ...result }, () => describeResult(order.body, host, result))
    return 0
  }
  announce(context, describeResult(order.body, host, result))
  const problem = await untilHealthy(context, order.body)
  context.show({ app, group, host, ...result, problem }, () =>
    problem === null ? `${app} is healthy` : plain(`${app} is not healthy: ${problem}; see "fleetctl logs ${app}"`),
  )
  return problem === null ? 0 : 1
}

function describeResult(
  { app, action }: DataOrder,
  host: string,
  { snapshot, copies = [], keptAt }: DataResult,
): string {
  const id = snapshot && shortId(snapshot.id)
  if (action.type === 'snapshot') {
    const paused = snapshot!.kind === 'files' ? `, paused for ${span(snapshot!.pauseMs)}` : ''
    const places = [...copies, ...(snapshot!.isOffsite ? ['the offsite repository'] : [])]
    const where = places.length === 0 ? 'no other host has a copy' : `copied to ${listed(places)}`
    return `took snapshot ${id} of ${app} on ${host} (${size(snapshot!.bytes)}${paused}); ${where}`
  }
  if (action.type === 'delete-snapshot') return `deleted snapshot ${shortId(action.snapshot)} of ${app}`
  if (action.type === 'delete-repositories') return `deleted the snapshots of ${app} on ${host}`
  const replaced = `replaced the data of ${app} on ${host}`
  if (id !== undefined) return `${replaced}; to undo that, run "fleetctl data restore ${app} ${id}"`
  return keptAt === undefined ? replaced : `${replaced}; what was there stays for 7 days in ${plain(keptAt)}`
}

/** Returns what is wrong with the app on the order's host, if it does not become healthy. */
async function untilHealthy(context: Context, { app, group, node }: DataOrder): Promise<string | null> {
  const [began, stop] = [performance.now(), showElapsed(context, `waiting for ${app} to be healthy`)]
  try {
    for (
      await sleep(GOSSIP_MS, undefined, { signal: context.signal });
      ;
      await sleep(POLL_MS, undefined, { signal: context.signal })
    ) {
      const view = await findApp(context, app, group)
      const host = view?.hosts.find(each => each.node === node)
      if (host?.health === 'passing') return null
      if (performance.now() - began > (view?.pace?.deadline ?? HEALTHY_WITHIN_MS))
        return host?.problem ?? 'its host does not say why'
    }
  } finally {
    stop()
  }
}

export async function snapshot(context: Context, name: string, flags: DataFlags): Promise<void> {
  const [app, signer] = [await requireApp(context, name, flags.group), await signerOf(context)]
  const places =
    flags.sign === undefined ? await placesOf(context, app, flags.node) : [await placeOf(context, app, flags.node)]
  const down = app.hosts.filter(({ digest, reachable }) => digest !== null && !reachable).map(host => host.name)
  for (const place of places) await giveOrder(context, signer, place, { type: 'snapshot' }, flags)
  if (flags.node === undefined && down.length > 0)
    throw new FleetError('unavailable', `no snapshot was taken on ${listed(down)}, which cannot be reached`)
}

async function locate(context: Context, name: string, flags: DataFlags): Promise<[Signer, Place]> {
  const place = await placeOf(context, await requireApp(context, name, flags.group), flags.node)
  return [await signerOf(context), place]
}

async function choose(
  context: Context,
  signer: Signer,
  place: Place,
  wanted: string | undefined,
  from: string | undefined,
): Promise<Candidate> {
  const candidates = await candidatesFor(context, signer, place, originOf(from, place))
  return chooseSnapshot(candidates, wanted, from === undefined ? place.app : `${place.app} --from ${from}`, place)
}

export const describeCandidate = ({ source, at, host, release }: Candidate): string =>
  plain(
    `snapshot ${shortId(source.snapshot)} of ${stamp(at)} (${ageText(at, Date.now())} ago), which ${host} took${release === null ? '' : ` of ${release}`}`,
  )

export async function restore(
  context: Context,
  name: string,
  wanted: string | undefined,
  flags: DataFlags,
): Promise<number> {
  const [signer, place] = await locate(context, name, flags)
  const chosen = await choose(context, signer, place, wanted, flags.from)
  announce(context, `restoring ${describeCandidate(chosen)}`)
  return giveOrder(
    context,
    signer,
    place,
    { type: 'restore', source: chosen.source, ...(flags.allowDataLoss && { allowDataLoss: true }) },
    flags,
  )
}

export async function exportData(
  context: Context,
  name: string,
  file: string | undefined,
  flags: DataFlags & { readonly snapshot?: string },
): Promise<number> {
  const [signer, place] = await locate(context, name, flags)
  const chosen =
    (flags.snapshot ?? flags.from) === undefined
      ? undefined
      : await choose(context, signer, place, flags.snapshot, flags.from)
  return giveOrder(context, signer, place, { type: 'export', source: chosen?.source ?? null }, { ...flags, file })
}

export async function importData(
  context: Context,
  name: string,
  file: string | undefined,
  flags: DataFlags & { readonly volume?: string },
): Promise<number> {
  const volume = flags.volume === undefined ? null : checked(settings.volumeName, flags.volume)
  const [signer, place] = await locate(context, name, flags)
  return giveOrder(context, signer, place, { type: 'import', volume }, { ...flags, file })
}

export async function approve(context: Context, orderFile: string, file: string | undefined): Promise<number> {
  const signer = await signerOf(context)
  const saved = await readStatement(orderFile, DATA_ORDER, { fleet: signer.authority.fleet, what: 'order' })
  const order = cosign(DATA_ORDER, saved, signer.key)
  const { members } = await context.client.call('GET /v1/members')
  const { app, group, node, action } = order.body
  const host = members.find(({ id }) => id === node)?.name ?? node
  context.terminal.stderr.write(`${plain(`for ${app} on ${host} of group ${group}: ${JSON.stringify(action)}`)}\n`)
  return missingFor(signer, order) > 0
    ? save(context, signer, order, orderFile, false)
    : execute(context, signer, order, host, file)
}
