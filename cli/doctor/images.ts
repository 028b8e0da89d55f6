import type { MissingImage } from '../../protocol/api/explanation.ts'
import type { MemberView } from '../../protocol/api/index.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { missingImagesInText } from '../../protocol/legacy/missing-image-text.ts'
import { describeMissing } from '../../protocol/rollouts/diagnosis.ts'
import type { Context } from '../context.ts'
import type { Check, Finding } from './types.ts'

/**
 * The maximum number of hosts per layer that are asked about their image fetch. A few are enough, because hosts that
 * fetch the same image give the same answer.
 */
const ASKED_PER_LAYER = 2
const MAX_ASKED = 16

/** Lists the images that hosts are trying to fetch but no peer can supply, even outside a rollout. Never throws. */
export async function gatherFetches(
  client: Context['client'],
  members: readonly MemberView[],
): Promise<MissingImage[]> {
  const byLayer = new Map<string, MemberView[]>()
  for (const member of members.filter(isReachable))
    for (const { layer } of member.layers.filter(({ state }) => state === 'fetching')) {
      const key = `${member.group}/${layer}`
      byLayer.set(key, [...(byLayer.get(key) ?? []), member].slice(0, ASKED_PER_LAYER))
    }
  const asked = [...new Set([...byLayer.values()].flat())].slice(0, MAX_ASKED)
  const answers = await Promise.all(
    asked.map(({ group, id }) =>
      client.call('GET /v1/rollouts/:group/explain/:node', { params: { group, node: id } }).then(
        ({ reason, parts }) => parts?.flatMap(({ missingImage }) => missingImage ?? []) ?? missingImagesInText(reason),
        () => [],
      ),
    ),
  )
  return answers.flat()
}

export const HOLDERS: Check = {
  name: 'holders',
  inspect({ rollouts, fetches = [], info }) {
    // Deduplicate findings by remedy, because one image can appear under two names. Most hosts report the image's
    // version, but hosts that lack the manifest report the digest.
    const found = new Map<string, Finding>()
    const inRollouts = rollouts.flatMap(({ cause, reason, missingImage }) =>
      cause === undefined ? missingImagesInText(reason) : (missingImage ?? []),
    )
    for (const missing of [...inRollouts, ...fetches]) {
      const { problem, remedy } = describeMissing(missing)
      const holder = missing.holders[0]?.name
      if (found.has(remedy)) continue
      found.set(remedy, {
        severity: 'problem',
        what: `hosts cannot finish fetching an image: ${problem}`,
        mend: `To let the hosts continue, ${remedy}.`,
        on: holder ?? info.name,
        run: holder === undefined ? 'fleetctl image import BUNDLE' : 'systemctl start fleetd',
      })
    }
    return [...found.values()]
  },
  good: () => 'no host is waiting for an unavailable image',
}
