import { createReadStream } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { type Evidence, LIMITS } from '../../../protocol/index.ts'
import { type Drift, openBeneath } from '../../../rollout/index.ts'

/** How many bytes from the end of the program's log are saved as evidence. */
export const LOG_TAIL_BYTES = 16 * 1024
/** Limits on the saved content of changed files: per file, and in total. */
const MAX_CONTENT_BYTES = { each: 16 * 1024, all: 96 * 1024 }

/** Adds the content of small changed or added files to a drift report, because replacing the slot destroys them. */
export async function withContent(drift: Drift, directory: string): Promise<NonNullable<Evidence['drift']>> {
  let left = MAX_CONTENT_BYTES.all
  const differences: NonNullable<Evidence['drift']>['differences'] = []
  for (const { path, what } of drift.differences) {
    const content =
      what === 'content' || what === 'extra' ? await smallFile(directory, path).catch(() => undefined) : undefined
    if (content === undefined || content.byteLength > Math.min(MAX_CONTENT_BYTES.each, left)) {
      differences.push({ path, what })
      continue
    }
    left -= content.byteLength
    differences.push({ path, what, content: content.toString('base64') })
  }
  return { total: drift.total, differences }
}

/**
 * Shrinks evidence to fit the size limit. Truncates the log first; if that is not enough, drops the file contents and
 * shortens the list of differences.
 */
export function shrinkToLimit(evidence: Evidence): Evidence {
  const fits = (given: Evidence): boolean => Buffer.byteLength(JSON.stringify(given)) <= LIMITS.evidence
  if (fits(evidence)) return evidence
  const quiet = { ...evidence, log: evidence.log.slice(-1_024) }
  if (fits(quiet)) return quiet
  const { drift } = quiet
  const bare = drift?.differences.map(({ path, what }) => ({ path, what })) ?? []
  return { ...quiet, drift: drift === null ? null : { ...drift, differences: bare.slice(0, 8) } }
}

/** Reads a small regular file. Returns undefined for large or special files, which a drifted slot may contain. */
async function smallFile(slot: string, path: string): Promise<Buffer | undefined> {
  const file = openBeneath(slot, path)
  if (file === undefined) return undefined
  try {
    const { info } = file
    // Skip a hard-linked file that is not world-readable. fleetd never links such files between slots, so an app may
    // have created the link to expose a private file that belongs to root.
    const mayBeForeign = info.nlink > 1 && (info.mode & 0o004) === 0
    if (!info.isFile() || info.size > MAX_CONTENT_BYTES.each || mayBeForeign) return undefined
    // Limit the read, because the file may have grown since its size was checked.
    return await buffer(createReadStream(file.path, { end: MAX_CONTENT_BYTES.each }))
  } finally {
    file.close()
  }
}
