import { type Capability, capabilitiesOf, FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'

/** Returns the connected daemon's name and version if it lacks a capability, by default if it runs 0.1 or 0.2. */
export async function oldDaemon(
  { client }: Context,
  capability: Capability = 'readsPerAppLedger',
): Promise<{ name: string; version: string } | undefined> {
  const [info, { members }] = await Promise.all([client.call('GET /v1/info'), client.call('GET /v1/members')])
  return capabilitiesOf(members.find(({ id }) => id === info.id))[capability] ? undefined : info
}

export async function requireCurrentDaemon(context: Context, feature: string, capability?: Capability): Promise<void> {
  const old = await oldDaemon(context, capability)
  if (old === undefined) return
  throw new FleetError(
    'refused',
    `the daemon on ${old.name} is fleetd ${old.version}, which is too old for ${feature}; upgrade it`,
  )
}
