// Parses and describes the placement for `deploy` and `scale`.

import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import {
  type AppView,
  capabilitiesOf,
  FleetError,
  fields,
  LIMITS,
  type Placement,
  type Release,
  settings,
} from '../../../protocol/index.ts'
import { durationAmbiguity, parseDuration } from '../../../protocol/input/duration.ts'
import type { Context } from '../../context.ts'
import { describePlacement } from '../../output/placement.ts'
import { span } from '../../output/text.ts'
import type { Host } from '../deploy/preflight.ts'
import { oldDaemon, requireCurrentDaemon } from '../legacy/old-daemon.ts'

const DEFAULT_FAILOVER_MS = 60_000

const failover = settings.timeText.transform((text, context) => {
  const ms = text.trim().toLowerCase() === 'never' ? null : parseDuration(text)
  if (ms === null || (ms !== undefined && Number.isSafeInteger(ms))) return ms
  context.addIssue({
    code: 'custom',
    message: durationAmbiguity(text) ?? 'expected never, or a length of time such as 30s or 5m',
  })
  return z.NEVER
})

/** The `placement` section of deploy.yaml. Empty values are rejected, since ignoring them could select more hosts. */
export const placementSection = z.strictObject({
  replicas: z
    .number()
    .int()
    .min(1, 'expected at least 1; to stop an app, run "fleetctl undeploy"')
    .max(LIMITS.replicas)
    .optional(),
  tags: z
    .record(z.string().max(LIMITS.tagKey), z.string().max(LIMITS.tagPattern))
    .refine(tags => Object.keys(tags).length <= LIMITS.tagPatterns, `expected at most ${LIMITS.tagPatterns} tags`)
    .optional(),
  hosts: z
    .array(fields.label)
    .min(1, 'expected at least one host; name a host, or remove the key')
    .max(LIMITS.replicas)
    .optional(),
  failover: failover.optional(),
  exclusive: z.boolean().optional(),
})

const keepsData = ({ run }: Release): boolean =>
  run.data !== undefined || settings.volumesOf(run).length > 0 || JSON.stringify(run).includes('FLEET_DATA')

/** Builds a placement with defaults applied. Lists are sorted, so that reordering them does not count as a change. */
export function placementOf(section: z.output<typeof placementSection>, release: Release, app?: AppView): Placement {
  const hasData = keepsData(release) || (app?.data !== undefined && app.data.hidden !== true)
  const { tags = {}, hosts = [], failover = hasData ? null : DEFAULT_FAILOVER_MS } = section
  const replicas = section.replicas ?? (section.exclusive ? 1 : null)
  const placement = { replicas, tags: Object.entries(tags).sort(), hosts: [...new Set(hosts)].sort(), failover }
  const data = settings.dataSchema.safeParse(release.run.data).data
  if (data === undefined || failover === null || replicas !== 1)
    return { ...placement, ...(section.exclusive && { exclusive: true }) }
  const obstacle =
    (data.dump !== undefined && 'data.dump') ||
    (data.copies === 0 && 'data.copies: 0') ||
    (section.exclusive === false && 'placement.exclusive: false')
  if (obstacle)
    throw new FleetError(
      'bad-input',
      `an app with ${obstacle} cannot fail over to a snapshot; remove that, or set placement.failover to never`,
    )
  return { ...placement, exclusive: true, fromSnapshot: true }
}

/** Names the deploy file's setting that selects an app's hosts, for error messages. */
export function selectorLabel(placement: Pick<Placement, 'hosts'> | null | undefined): string {
  if (placement == null) return 'rollout.select'
  return placement.hosts.length === 0 ? 'placement' : `placement (hosts: ${placement.hosts.join(', ')})`
}

export function placementLine(placement: Placement | null, release: Release): string {
  if (placement?.replicas === null) return `placement: ${describePlacement(placement)} (no failover without replicas)`
  const every = settings.dataSchema.safeParse(release.run.data).data?.snapshots.every
  const loss = placement?.fromSnapshot
    ? `loses the writes since the last snapshot, which is taken every ${span(every!)}`
    : 'starts without the data'
  const note = placement?.failover != null && keepsData(release) ? ` (a failover ${loss})` : ''
  return `placement: ${describePlacement(placement)}${note}`
}

/**
 * Whether the app has the wanted placement and a host for each replica, and needs no spreading over zones. There can be
 * too few hosts after one is written off.
 */
export const isPlacedAs = ({ placement, hosts, canSpread }: AppView, wanted: Placement | null | undefined): boolean =>
  isDeepStrictEqual(placement ?? null, wanted ?? null) && hosts.length >= (wanted?.replicas ?? 0) && !canSpread

/**
 * Returns the placement to send to the daemon. If the daemon runs fleetd 0.2, which does not support placements,
 * converts null to undefined and throws if a placement is set.
 */
export async function placementToSend(
  context: Context,
  placement: Placement | null,
): Promise<Placement | null | undefined> {
  if (placement === null) return (await oldDaemon(context)) === undefined ? null : undefined
  await requireCurrentDaemon(context, 'placement')
  if (placement.exclusive) {
    // An older daemon would leave the field out of its draft.
    const [{ id }, { members }] = await Promise.all([
      context.client.call('GET /v1/info'),
      context.client.call('GET /v1/members'),
    ])
    if (!members.some(member => member.id === id && capabilitiesOf(member).movesData))
      throw new FleetError('refused', 'an exclusive app needs a newer fleetd; see "fleetctl upgrade"')
  }
  return placement
}

/**
 * Lists the hosts that run the app but are not in `placed`. Used by dry runs, which have no draft plan to take this
 * list from.
 */
export const hostsThatStop = ({ hosts }: AppView, placed: readonly Host[]): string[] =>
  hosts
    .filter(({ node, digest }) => digest !== null && !placed.some(host => host.node === node))
    .map(({ name }) => name)
