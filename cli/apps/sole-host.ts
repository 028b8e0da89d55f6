import type { Context } from '../context.ts'
import type { Deployment } from './candidate.ts'

/**
 * Whether `deploy` can start the plan without waiting for a second copy of the image. True for a first deploy whose
 * only target is a host other than the connected daemon's: that host downloads the image at once, which creates the
 * copy. Starting the plan first also lets the host unpack as it downloads.
 */
export async function makesItsOwnCopy({ client }: Context, { candidate, hosts, pace }: Deployment): Promise<boolean> {
  const [host, ...others] = hosts
  if (candidate.app !== undefined || host === undefined || others.length > 0) return false
  if (host.leftOut !== undefined || host.intermittent) return false
  if (pace.detach === true || pace.window !== undefined) return false
  return host.node !== (await client.call('GET /v1/info')).id
}
