import {
  type AppView,
  type Authority,
  type Digest,
  type KeyPair,
  type Millis,
  type NodeId,
  ORDER,
  type Order,
  type Plan,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { alreadyDown } from '../rollouts/plan/lint.ts'
import { draftPlan, type RolloutStartOptions, signAndSubmit } from '../rollouts/start.ts'
import { readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { warn } from './preflight.ts'

/** Exit code of a followed rollout that paused. */
const PAUSED = 4

/** Quicker than those of `rollout start`, which also replaces whole hosts. */
const MIN_HEALTHY_MS = 10_000
const DEADLINE_MS = 2 * 60_000

export interface Signer {
  readonly key: KeyPair
  readonly authority: Authority
}

export async function signerOf(context: Context): Promise<Signer> {
  const key = await loadKey(context)
  return { key, authority: await readAuthority(context) }
}

export interface Rollout {
  readonly group: string
  readonly layer: string
  readonly image: Digest
  readonly options: RolloutStartOptions
  readonly purpose?: Plan['purpose']
  /** The hosts that the plan is for. The default is all that the image is for. */
  readonly hosts?: readonly NodeId[] | undefined
}

/** Fills in the defaults for replacing a program, rather than a host. */
export function withQuickPace(options: RolloutStartOptions): RolloutStartOptions {
  const {
    deadline = Math.max(DEADLINE_MS, 2 * (options.minHealthy ?? 0)),
    minHealthy = Math.min(MIN_HEALTHY_MS, Math.floor(deadline / 2)),
  } = options
  return { maxFailed: 1, ...options, minHealthy, deadline }
}

/** Signs and submits the plan, and follows it unless `options.detach` is set. Returns the exit code. */
export async function rollOut(context: Context, signer: Signer, rollout: Rollout): Promise<number> {
  const { group, layer, image, options, purpose, hosts } = rollout
  await endFailedFirstRollout(context, signer, group, layer)
  const { plan, draft, adjusted } = await draftPlan(
    context,
    signer.authority,
    { ...withQuickPace(options), group, layer, image },
    // An image that completed here before is not held to a later failure, such as that of a restart.
    { hosts, forceIfDenied: purpose !== undefined },
  )
  for (const warning of adjusted) warn(context, warning)
  if (draft.down.length > 0) warn(context, alreadyDown(plan, draft.down))
  const code = await signAndSubmit(context, signer, withPurpose(plan, purpose), options)
  if (code !== PAUSED || !(await endFailedFirstRollout(context, signer, group, layer))) return code
  warn(
    context,
    `there is no earlier release to go back to, so the rollout was aborted; deploy a fixed release, or run "fleetctl undeploy ${layer}"`,
  )
  return 1
}

/** A restart binds only its roster, and leaves it to earlier plans which hosts must run the image. */
function withPurpose(plan: Plan, purpose: Plan['purpose']): Plan {
  if (purpose === undefined) return plan
  const { select: _, ...rosterOnly } = plan
  return { ...(purpose === 'restart' ? rosterOnly : plan), purpose }
}

/** A failed first rollout has nothing to go back to. It pauses, and would block every other rollout of its group. */
async function endFailedFirstRollout(context: Context, signer: Signer, group: string, app: string): Promise<boolean> {
  const [found] = (await context.client.call('GET /v1/apps', { query: { app, group } })).apps
  if (found?.rollout?.phase !== 'paused' || found.target !== null) return false
  const { failed, reason } = await context.client.call('GET /v1/rollouts/:group', { params: { group } })
  if (failed > 0)
    await giveOrder(context, signer, { group, generation: found.rollout.generation, verb: 'abort', reason })
  return failed > 0
}

export async function giveOrder({ client }: Context, { authority, key }: Signer, order: Order): Promise<void> {
  const { bytes } = sign(ORDER, authority.fleet, Date.now() as Millis, order, [key])
  await client.call('POST /v1/orders', { body: { statement: toDocument(bytes) } })
}

export const isUnderWay = (rollout: AppView['rollout']): rollout is NonNullable<AppView['rollout']> =>
  rollout !== null && rollout.phase !== 'rolled-back' && rollout.phase !== 'aborted'

/** The pace of the app's last deploy, for a command that has no deploy file. Flags override it. */
export function paceOf({ pace, hosts }: AppView, flags: RolloutStartOptions): RolloutStartOptions {
  if (pace === null) return flags
  const maxUnavailable = Math.max(1, Math.min(pace.maxUnavailable, hosts.length - 1))
  const times =
    flags.minHealthy === undefined && flags.deadline === undefined
      ? { minHealthy: pace.minHealthy, deadline: pace.deadline }
      : {}
  return { maxUnavailable, ...times, ...flags }
}
