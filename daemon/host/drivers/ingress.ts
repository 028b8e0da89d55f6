import { FleetError, settings } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { ProgramHost, ProgramInstance } from './runtime.ts'
import type { Workload } from './workload.ts'

const { INGRESS_SECRET } = settings
const SECRET_TIMEOUT_MS = 10_000
const MIN_SECRET_LENGTH = 32

/** Throws `refused` unless a release has the secret that makes it an ingress, and so entitles it to Caddy's files. */
export function ingressSecretIn({ [INGRESS_SECRET]: secret }: Readonly<Record<string, string>>): string {
  if (secret !== undefined && secret.length >= MIN_SECRET_LENGTH) return secret
  throw new FleetError(
    'refused',
    `an ingress needs at least ${MIN_SECRET_LENGTH} random characters in the secret ${INGRESS_SECRET}; run "openssl rand -hex 32 | fleetctl secret set ${INGRESS_SECRET}", and deploy it`,
  )
}

export const ingressSecretOf = async (host: ProgramHost, secrets: Workload['secrets']): Promise<string> =>
  ingressSecretIn(await host.secrets.resolve(secrets, timeLimit(SECRET_TIMEOUT_MS)))

/** Call before a program starts. Writes Caddy's configuration if the program is its group's ingress. */
export async function configureIngress(
  host: ProgramHost,
  { runtime, secrets }: Workload,
  { run: { ingress }, env }: ProgramInstance,
): Promise<void> {
  if (ingress === undefined) return
  const secret = await ingressSecretOf(host, secrets)
  await host.ingress.configure({ ingress, isContainer: runtime === 'container', group: env.FLEET_GROUP!, secret })
}
