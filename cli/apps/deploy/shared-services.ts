import { toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { listed, warn } from './preflight.ts'

/** Warns about services that another group also offers, because NAME.service.fleet then resolves to both groups. */
export async function warnOfSharedServices(context: Context, group: string, names: readonly string[]): Promise<void> {
  for (const service of names) {
    const others = (await groupsOffering(context, service)).filter(other => other !== group)
    if (others.length === 0) continue
    const where = `${others.length === 1 ? 'group' : 'groups'} ${listed(others)}`
    warn(
      context,
      `service ${service} is also in ${where}, so ${service}.service.fleet resolves to hosts of several groups; ` +
        `use ${service}.service.${group}.fleet, or ${service}.service.\${FLEET_GROUP}.fleet in a deploy file`,
    )
  }
}

/**
 * Lists the groups that offer a service. Returns an empty list if the user has a deployer key, which is not allowed to
 * list services.
 */
async function groupsOffering({ client }: Context, service: string): Promise<string[]> {
  try {
    const { services } = await client.call('GET /v1/services', { query: { service } })
    return [...new Set(services.map(instance => instance.group))]
  } catch (error) {
    if (toFleetError(error).code === 'unauthorized') return []
    throw error
  }
}
