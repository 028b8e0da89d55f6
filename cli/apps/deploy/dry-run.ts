import type { Context } from '../../context.ts'
import { missingBytes } from '../../images/build/index.ts'
import { plain, size } from '../../output/text.ts'
import { hostsThatStop } from '../operate/placement.ts'
import { type Candidate, placementLines, summaryOf } from './candidate.ts'
import { changesBetween, describeChange } from './changes.ts'
import { type Host, listed } from './preflight.ts'
import { labelOf } from './release.ts'

export async function showPlan(context: Context, candidate: Candidate, hosts: readonly Host[]): Promise<number> {
  const { group, manifest, measured, running, app, placement } = candidate
  const changes = changesBetween(running, manifest)
  const uploadBytes = await missingBytes(context, measured)
  const filesChanged = running?.index !== manifest.index
  const names = hosts.map(({ name }) => name)
  const stopping = placement == null || app === undefined ? [] : hostsThatStop(app, hosts)
  const placed = placementLines(candidate).length === 0 ? {} : { placement, stopping }
  context.show({ ...summaryOf(candidate, true), hosts: names, ...placed, filesChanged, uploadBytes, changes }, () =>
    [
      `would deploy ${labelOf(manifest)} to group ${group}${running === undefined ? '' : `, replacing ${labelOf(running)}`}`,
      `hosts: ${listed(names)}`,
      ...placementLines(candidate),
      ...(stopping.length === 0 ? [] : [`stops on: ${listed(stopping)}`]),
      `files: ${filesChanged ? `${size(manifest.size)}, of which ${size(uploadBytes)} to upload` : 'unchanged'}`,
      `settings:${changes.length === 0 ? ' unchanged' : ''}`,
      ...changes.map(change => `  ${describeChange(change)}`),
    ]
      .map(plain)
      .join('\n'),
  )
  return 0
}
