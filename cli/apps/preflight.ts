import { FleetError } from '../../protocol/errors.ts'
import type { CheckedHost, Manifest, NodeId, Plan } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

const MAX_NAMES = 20

export type Host = Omit<CheckedHost, 'problem' | 'notes'>

/**
 * Asks the target hosts whether they can run an image. Prints their notes, and throws `refused` naming those that
 * cannot.
 */
export async function preflight(
  context: Context,
  {
    group,
    layer,
    restart = false,
    only,
    placement,
  }: { group: string; layer: string; restart?: boolean; only?: NodeId | undefined; placement?: Plan['placement'] },
  { kind, release }: Pick<Manifest, 'kind' | 'release'>,
): Promise<readonly Host[]> {
  const body = { layer, kind, restart, ...(release === undefined ? {} : { release }) }
  const answer = await context.client.stream(
    'POST /v1/rollouts/:group/preflight',
    { params: { group }, query: { placement: JSON.stringify(placement) }, body },
    () => undefined,
  )
  const hosts = answer.hosts.filter(({ node }) => node === (only ?? node))
  for (const note of byText(hosts.flatMap(({ name, notes }) => notes.map(text => ({ name, text })))))
    warn(context, note)
  const [first, ...more] = byText(
    hosts.flatMap(({ name, problem }) => (problem === null ? [] : [{ name, text: problem }])),
  )
  if (first !== undefined) throw new FleetError('refused', first, more.length > 0 ? { detail: { more } } : {})
  return hosts
}

/** The hosts that the rollout waits for. A plan needs one, so offline devices count if there is no other. */
export function takingPart(hosts: readonly Host[]): readonly Host[] {
  const present = hosts.filter(({ leftOut }) => leftOut === undefined)
  return present.length > 0
    ? present
    : hosts.filter(({ leftOut, intermittent }) => leftOut === 'out-of-range' || intermittent)
}

/** Narrows a plan's roster if hosts are out of range. The daemon's draft leaves out the other absent ones itself. */
export const rosterOf = (hosts: readonly Host[]): NodeId[] | undefined =>
  hosts.some(({ leftOut }) => leftOut === 'out-of-range') ? takingPart(hosts).map(({ node }) => node) : undefined

/** One line for each distinct text, after the hosts that it is about. */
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

/** Unlike a hint, a warning also reaches the log of a pipeline. */
export const warn = (context: Context, text: string): void => printWarnings(context, [plain(text)])
