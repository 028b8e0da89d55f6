import type { Context } from '../context.ts'
import type { Deployment } from './candidate.ts'

/**
 * Whether `deploy` can skip waiting for a second copy of the image. This holds for a first deploy to a single other
 * host, whose immediate download creates that copy anyway. Starting the plan first lets the host unpack as it
 * downloads.
 */
export async function makesItsOwnCopy({ client }: Context, { candidate, hosts, pace }: Deployment): Promise<boolean> {
  const [host, ...others] = hosts
  if (candidate.app !== undefined || host === undefined || others.length > 0) return false
  if (host.leftOut !== undefined || host.intermittent) return false
  if (pace.detach === true || pace.window !== undefined) return false
  return host.node !== (await client.call('GET /v1/info')).id
}
