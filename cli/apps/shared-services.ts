import type { Context } from '../context.ts'
import { listed, warn } from './preflight.ts'

/** Warns of each of these services that another group offers too, because its name without a group gives both. */
export async function warnOfSharedServices(context: Context, group: string, names: readonly string[]): Promise<void> {
  for (const service of names) {
    const { services } = await context.client.call('GET /v1/services', { query: { service } })
    const others = [...new Set(services.map(instance => instance.group))].filter(other => other !== group)
    if (others.length === 0) continue
    const where = `${others.length === 1 ? 'group' : 'groups'} ${listed(others)}`
    warn(
      context,
      `service ${service} is also in ${where}, so ${service}.service.fleet mixes their hosts; ` +
        `use ${service}.service.${group}.fleet, or ${service}.service.\${FLEET_GROUP}.fleet in a deploy file`,
    )
  }
}
