import type { Context } from '../../context.ts'
import type { Deployment } from './candidate.ts'

/**
 * Whether `deploy` can start the plan without waiting for a second host to store the image. True for a first deploy to
 * a single host, unless fleetctl is connected to that host. The target downloads the image at once, and so becomes the
 * second copy. Starting the plan first also lets the target unpack as it downloads.
 */
export async function makesItsOwnCopy({ client }: Context, { candidate, hosts, pace }: Deployment): Promise<boolean> {
  const [host, ...others] = hosts
  if (candidate.app !== undefined || host === undefined || others.length > 0) return false
  if (host.leftOut !== undefined || host.intermittent) return false
  if (pace.detach === true || pace.window !== undefined) return false
  return host.node !== (await client.call('GET /v1/info')).id
}
