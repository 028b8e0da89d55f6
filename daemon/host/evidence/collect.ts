import { lstat, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Evidence, LIMITS } from '../../../protocol/index.ts'
import type { Drift } from '../../../rollout/index.ts'

/** Bytes of the program's last output. */
export const LOG_TAIL_BYTES = 16 * 1024
/** Limits on the saved content of changed files: per file, and in total. */
const MAX_CONTENT_BYTES = { each: 16 * 1024, all: 96 * 1024 }

/** Adds the content of small changed or added files to a drift report, since it is lost when the slot is replaced. */
export async function withContent(drift: Drift, directory: string): Promise<NonNullable<Evidence['drift']>> {
  let left = MAX_CONTENT_BYTES.all
  const differences: NonNullable<Evidence['drift']>['differences'] = []
  for (const { path, what } of drift.differences) {
    const content =
      what === 'content' || what === 'extra' ? await smallFile(join(directory, path)).catch(() => undefined) : undefined
    if (content === undefined || content.byteLength > Math.min(MAX_CONTENT_BYTES.each, left)) {
      differences.push({ path, what })
      continue
    }
    left -= content.byteLength
    differences.push({ path, what, content: content.toString('base64') })
  }
  return { total: drift.total, differences }
}

/** Shrinks evidence to the size limit: first its log, then file contents and the list of differences. */
export function shrinkToLimit(evidence: Evidence): Evidence {
  const fits = (given: Evidence): boolean => Buffer.byteLength(JSON.stringify(given)) <= LIMITS.evidence
  if (fits(evidence)) return evidence
  const quiet = { ...evidence, log: evidence.log.slice(-1_024) }
  if (fits(quiet)) return quiet
  const { drift } = quiet
  const bare = drift?.differences.map(({ path, what }) => ({ path, what })) ?? []
  return { ...quiet, drift: drift === null ? null : { ...drift, differences: bare.slice(0, 8) } }
}

/** Reads a small regular file. Anything else is skipped, because a drifted slot may contain anything. */
async function smallFile(path: string): Promise<Buffer | undefined> {
  const info = await lstat(path)
  return info.isFile() && info.size <= MAX_CONTENT_BYTES.each ? readFile(path) : undefined
}
