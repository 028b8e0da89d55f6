import { type AppView, FleetError, type RolloutStatusView, toFleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { warnOfIgnored } from '../input/flag-warnings.ts'
import { groupOr } from '../nodes/find.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { assertOperator } from '../trust/authority.ts'
import { type Signer, signerOf } from '../trust/signer.ts'
import { assertCanExport, cannotExport, type ExportOptions, fetchForExport, writeBundle } from './export.ts'
import { flagsFor, hasEnded, type RolloutRef, readHistory, rolloutToOrder } from './find.ts'
import { type Report, reportOr } from './follow.ts'
import { goBack, type Image, imageName, type ToImage } from './go-back.ts'
import { draftPastAbort } from './legacy/past-abort.ts'
import { repeatInHistory } from './legacy/repeat.ts'
import { assertReversible, DEVICE_EXPIRY_MS } from './plan/compose.ts'
import type { RolloutStartOptions } from './start.ts'

type Options = ExportOptions & { readonly app?: string; readonly to?: number }

export async function undo(context: Context, { app, to, export: output, ...flags }: Options): Promise<number> {
  const group = await groupOr(context, flags.group)
  const signer = await signerOf(context)
  if (output !== undefined) await assertCanExport(context, signer, output, flags)
  if (to !== undefined) {
    const way = { group, ...(await completed(context, { group, app }, to)) }
    assertOperator(signer.authority, signer.key.publicKey, context.keyFile)
    const { pace } = (await appOf(context, group, way.app)) ?? {}
    const options = { reason: `back to generation ${to}`, ...flags }
    return byPlan(context, signer, { ...way, prepare: () => ({}) }, { pace, output }, options)
  }
  const status = await rolloutToOrder(context, { group, app })
  const { generation, image } = status
  const repeat = await findRepeat(context, status)
  const needsPlan = output !== undefined || status.irreversible !== undefined
  const view = needsPlan && status.app !== undefined ? await appOf(context, group, status.app) : undefined
  const before = view?.target?.digest === image?.digest ? view?.earlier[0] : (view?.target ?? undefined)
  const { layer = view?.app, earlier = before } = repeat ?? {}
  if (repeat !== undefined && image !== null && earlier === undefined)
    throw new FleetError(
      'refused',
      `cannot undo generation ${generation}: it redeployed the same image (${image.version}), and there is no previous image to roll back to; ${hasEnded(status) ? 'roll out a different image' : `end it with: fleetctl rollout abort ${flagsFor(status)}`}`,
    )
  if (layer === undefined || earlier === undefined || image === null) {
    if (output !== undefined) throw cannotExport(output, `generation ${generation} has no previous image`)
    const back = await draftPastAbort(context, status)
    if (back?.goesBackPast === undefined) warnOfIgnored(context, flags, ['force'], 'without --to')
    else if (flags.force !== true) assertReversible(back)
    return goBack(context, signer, status, { ...flags, detach: true })
  }
  if (repeat !== undefined)
    context.hint(
      `Generation ${generation} redeployed the same image (${image.version}), so a new rollout will go back to ${imageName(earlier)}.`,
    )
  const prepare = (hosts: number) => optionsForUndo(status, view?.pace, hosts)
  return byPlan(
    context,
    signer,
    { group, app: layer, from: image, to: earlier, replaces: status, prepare },
    { pace: view?.pace, output },
    { reason: `undo of generation ${generation}`, ...flags, detach: true },
  )
}

/** Goes back with a new plan. It uses local coordination if the app does, and only then can it be exported. */
async function byPlan(
  context: Context,
  signer: Signer,
  way: ToImage,
  { pace, output }: { readonly pace: AppView['pace'] | undefined; readonly output: string | undefined },
  options: RolloutStartOptions,
): Promise<number> {
  if (pace?.coordination !== 'local') {
    if (output === undefined) return goBack(context, signer, way, options)
    throw cannotExport(
      output,
      `${way.app} does not use local coordination; use "fleetctl rollback ${way.app} --export"`,
    )
  }
  if (output !== undefined) await fetchForExport(context, way.to.digest)
  const { coordination, minHealthy, deadline } = pace
  const prepare = () => ({ coordination, minHealthy, deadline, ...(output && { expires: DEVICE_EXPIRY_MS }) })
  const expires = Date.now() + DEVICE_EXPIRY_MS
  const report: Report = {
    ...reportOr(context, undefined),
    leave: (_, devices) =>
      printWarnings(context, [plain(`the rollout continues when these devices reconnect: ${devices.join(', ')}`)]),
  }
  const code = await goBack(context, signer, { ...way, prepare }, { ...options, report })
  if (code === 0 && output !== undefined) await writeBundle(context, way.to.digest, output, expires)
  return code
}

/** Looks up an app, even an undeployed one. Returns undefined if the daemon is too old to list apps. */
const appOf = ({ client }: Context, group: string, app: string): Promise<AppView | undefined> =>
  client.call('GET /v1/apps', { query: { app, group, undeployed: 'true' } }).then(
    ({ apps }) => apps[0],
    error => {
      if (toFleetError(error).code !== 'not-found') throw error
      return undefined
    },
  )

async function completed(context: Context, ref: RolloutRef, generation: number): Promise<{ app: string; to: Image }> {
  const past = (await readHistory(context, ref)).generations.find(each => each.generation === generation)
  if (past?.phase === 'done') return { app: past.layer, to: past.image }
  const owner = `${ref.app === undefined ? '' : `${ref.app} in `}group ${ref.group}`
  throw past === undefined
    ? new FleetError(
        'not-found',
        `${owner} has no generation ${generation} in its history; see: fleetctl rollout history ${flagsFor(ref)}`,
      )
    : new FleetError(
        'refused',
        `cannot go back to generation ${generation} of ${owner}: that rollout has not completed successfully (phase: ${past.phase})`,
      )
}

/**
 * Checks whether a rollout is a repeat, meaning that the layer already had the rollout's image. If so, returns the
 * layer and the last different image that was fully rolled out. Otherwise returns undefined.
 */
async function findRepeat(
  context: Context,
  status: RolloutStatusView,
): Promise<{ layer: string; earlier: Image | undefined } | undefined> {
  const { group, repeat } = status
  if (repeat === null) return undefined
  if (repeat === undefined) return repeatInHistory(await readHistory(context, status))
  return { layer: repeat.layer, earlier: (await appOf(context, group, repeat.layer))?.earlier[0] }
}

/**
 * Returns the options for a plan that undoes a rollout. The plan reuses that rollout's limits but, like an undo order,
 * skips canaries, waves and windows.
 */
function optionsForUndo(
  { repeat, strategy }: RolloutStatusView,
  deployed: AppView['pace'] | undefined,
  hosts: number,
): RolloutStartOptions {
  const pace = repeat ?? deployed
  if (pace == null) return {}
  const { coordination, maxUnavailable, maxPerZone, orderBy, minHealthy, deadline } = pace
  if (coordination === 'local') return { coordination, minHealthy, deadline }
  return {
    strategy: strategy === 'surge' ? 'surge' : 'rolling',
    // Replace `at-once` with one host at a time, because the new plan may include more hosts than the original.
    maxUnavailable: strategy === 'at-once' ? 1 : Math.max(1, Math.min(maxUnavailable, hosts - 1)),
    ...(maxPerZone == null ? {} : { maxPerZone }),
    ...(orderBy === undefined ? {} : { orderBy }),
    minHealthy,
    deadline,
  }
}
