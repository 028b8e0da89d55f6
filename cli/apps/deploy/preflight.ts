import { FleetError } from '../../../protocol/errors.ts'
import type { CheckedHost, Manifest, NodeId, PublicKey } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import { type PlacementRequest, placementQuery } from '../../rollouts/placement-query.ts'

const MAX_NAMES = 20

interface PreflightScope extends PlacementRequest {
  readonly group: string
  readonly layer: string
  readonly restart?: boolean
  readonly only?: NodeId | undefined
  /** The deployer key that will sign the release, if any. */
  readonly deployer?: PublicKey | undefined
}

export type Host = Omit<CheckedHost, 'problem' | 'notes'>

/** Like `askHosts`, but prints the hosts' notes, and throws if any of them cannot run the image. */
export async function preflight(context: Context, scope: PreflightScope, manifest: Manifest): Promise<readonly Host[]> {
  const hosts = await askHosts(context, scope, manifest)
  for (const note of hostNotes(hosts)) warn(context, note)
  const refusal = hostRefusal(hosts)
  if (refusal !== undefined) throw refusal
  return hosts
}

/** Asks the target hosts whether they can run an image. */
export async function askHosts(
  context: Context,
  { group, layer, restart = false, only, deployer, ...placed }: PreflightScope,
  { kind, release }: Pick<Manifest, 'kind' | 'release'>,
): Promise<readonly CheckedHost[]> {
  const body = { layer, kind, restart, ...(release === undefined ? {} : { release }) }
  const answer = await context.client.stream(
    'POST /v1/rollouts/:group/preflight',
    { params: { group }, query: { ...placementQuery(placed), moveData: placed.moveData ?? 'pinned', deployer }, body },
    () => undefined,
  )
  return answer.hosts.filter(({ node }) => node === (only ?? node))
}

export const hostNotes = (hosts: readonly CheckedHost[]): string[] =>
  byText(hosts.flatMap(({ name, notes }) => notes.map(text => ({ name, text }))))

/** Returns an error that names the hosts that cannot run the image, if there are any. */
export function hostRefusal(hosts: readonly CheckedHost[]): FleetError | undefined {
  const [first, ...more] = byText(
    hosts.flatMap(({ name, problem }) => (problem === null ? [] : [{ name, text: problem }])),
  )
  return first === undefined ? undefined : new FleetError('refused', first, more.length > 0 ? { detail: { more } } : {})
}

/**
 * Returns the hosts that are not left out of the rollout. If all are left out, returns the intermittently connected
 * hosts even though they are offline, because a plan needs at least one host.
 */
export function takingPart(hosts: readonly Host[]): readonly Host[] {
  const present = hosts.filter(({ leftOut }) => leftOut === undefined)
  return present.length > 0
    ? present
    : hosts.filter(({ leftOut, intermittent }) => leftOut === 'out-of-range' || intermittent)
}

/**
 * If an intermittent host is listed as alive but did not answer (`out-of-range`), returns the hosts to deploy to
 * without it. Otherwise returns undefined, because the daemon excludes other absent hosts by itself.
 */
export const rosterOf = (hosts: readonly Host[]): NodeId[] | undefined =>
  hosts.some(({ leftOut }) => leftOut === 'out-of-range') ? takingPart(hosts).map(({ node }) => node) : undefined

/** Groups identical messages into lines of the form `HOST, HOST: TEXT`. */
export function byText(entries: readonly { readonly name: string; readonly text: string }[]): string[] {
  const names = new Map<string, string[]>()
  for (const { name, text } of entries) names.set(text, [...(names.get(text) ?? []), name])
  return [...names].map(([text, hosts]) => `${listed(hosts)}: ${text}`)
}

export function listed(names: readonly string[]): string {
  const shown = names
    .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .slice(0, MAX_NAMES)
    .join(', ')
  return names.length > MAX_NAMES ? `${shown} and ${names.length - MAX_NAMES} more` : shown
}

/** Prints a warning. Unlike hints, warnings are printed even when there is no terminal, as in CI. */
export const warn = (context: Context, text: string): void => printWarnings(context, [plain(text)])
