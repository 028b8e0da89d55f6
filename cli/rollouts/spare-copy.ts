import { MAX_PREFERRED_HOLDERS, type Plan, type SpareCopyProgress, toFleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { progressLine } from '../output/progress.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

/** The maximum time to wait for the image's second copy with --detach. */
const DETACHED_WAIT_MS = 5_000
/** How long the image copy may run before fleetctl suggests --no-copy. */
const MENTION_AFTER_MS = 2_000

export interface SpareCopyOptions {
  readonly detach?: true
  /** Whether to copy the image to a second member first. False with --no-copy. */
  readonly copy?: boolean
}

/**
 * Copies the plan's image to a second member. On failure, only prints a warning, because one copy is usually enough.
 */
export async function ensureSpareCopy(context: Context, plan: Plan, options: SpareCopyOptions): Promise<void> {
  if (options.copy === false) return
  const warn = (why: string): void =>
    printWarnings(context, [
      plain(`only one member has ${plan.version}, so the rollout will stall if that member fails; ${why}`),
    ])
  const line = progressLine(context)
  const began = performance.now()
  let isMentioned = false
  let isOverdue = false
  const onProgress = ({ name, done, total }: SpareCopyProgress): void => {
    const waited = performance.now() - began
    isOverdue = options.detach === true && waited > DETACHED_WAIT_MS
    if (isOverdue) throw new Error(`the copy to ${name} is not complete, and --detach does not wait for it`)
    if (waited > MENTION_AFTER_MS && !isMentioned) {
      isMentioned = true
      line.clear()
      const notice = plain(`Copying ${plan.version} to ${name} before the rollout starts; --no-copy skips this.`)
      if (!context.json) context.terminal.stderr.write(`${notice}\n`)
    }
    line.draw(plain(`copying to ${name}: ${total === 0 ? 0 : Math.floor((100 * done) / total)}%`))
  }
  const request = { params: { ref: plan.image }, body: { prefer: plan.roster.slice(0, MAX_PREFERRED_HOLDERS) } }
  try {
    const { problems } = await context.client
      .stream('POST /v1/images/:ref/spare', request, onProgress)
      .finally(line.clear)
    if (problems.length > 0) warn(`the image could not be copied to a second member (${problems.join('; ')})`)
  } catch (error) {
    if (context.signal.aborted) throw error
    // Ignore the errors of an older daemon, which lacks this route and denies unknown routes to deployers.
    if (isOverdue) warn((error as Error).message)
    else if (!['not-found', 'unauthorized', 'refused'].includes(toFleetError(error).code)) throw error
  }
}
