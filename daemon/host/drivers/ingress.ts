import { FleetError, settings } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { ProgramHost, ProgramInstance } from './runtime.ts'
import type { Workload } from './workload.ts'

const SECRET_TIMEOUT_MS = 10_000

/** Call before a program starts. Writes Caddy's configuration if the program is its group's ingress. */
export async function configureIngress(
  host: ProgramHost,
  { runtime, secrets }: Workload,
  { run: { ingress }, env }: ProgramInstance,
): Promise<void> {
  if (ingress === undefined) return
  const { [settings.INGRESS_SECRET]: secret } = await host.secrets.resolve(secrets, timeLimit(SECRET_TIMEOUT_MS))
  if (secret === undefined)
    throw new FleetError('refused', `an ingress needs the secret ${settings.INGRESS_SECRET}; use "fleetctl deploy"`)
  await host.ingress.configure({ ingress, isContainer: runtime === 'container', group: env.FLEET_GROUP!, secret })
}
