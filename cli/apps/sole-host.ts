import type { Context } from '../context.ts'
import type { Deployment } from './candidate.ts'

/**
 * Whether the app's first deploy has one host, which will fetch the image at once. That host would get the spare copy,
 * and the rollout cannot do without its download either way. With the plan first, it unpacks while it downloads.
 */
export async function makesItsOwnCopy({ client }: Context, { candidate, hosts, pace }: Deployment): Promise<boolean> {
  const [host, ...others] = hosts
  if (candidate.app !== undefined || host === undefined || others.length > 0) return false
  if (host.leftOut !== undefined || host.intermittent) return false
  if (pace.detach === true || pace.window !== undefined) return false
  return host.node !== (await client.call('GET /v1/info')).id
}
