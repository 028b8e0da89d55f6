import { randomInt } from 'node:crypto'
import { FleetError, seededRandom } from '../../../protocol/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { Responder } from '../dns/responder.ts'
import type { ApiHandlers } from '../http/index.ts'

/** How long a daemon that has just started may need to learn the members and their health again. */
const STARTING_MS = 5_000

/** The routes that fleetd-resolver uses to resolve `.fleet` DNS names. */
export function dnsHandlers({ node: { now }, cluster, host }: ServerDeps) {
  const startedAt = now()
  const members = () => cluster.members()?.members() ?? []
  let responder: Promise<Responder> | undefined
  const load = async (): Promise<Responder> => {
    const { createResponder } = await import('../dns/responder.ts')
    return createResponder({
      self: cluster.network.self,
      members,
      names: host.privateNames,
      now,
      random: seededRandom(randomInt(2 ** 32)),
    })
  }
  return {
    async 'GET /v1/dns'({ query: { query, transport } }) {
      responder ??= load()
      const respond = await responder
      const response = await respond(Buffer.from(query, 'base64url'), transport === 'udp' ? 'local-udp' : 'tcp')
      if (response === undefined) throw new FleetError('bad-input', 'query: expected a DNS query of up to 1,024 bytes')
      return { response: Buffer.from(response).toString('base64url'), starting: now() - startedAt < STARTING_MS }
    },
    'GET /v1/dns/client': async ({ query: { address } }) =>
      host.privateNames?.describeClient(address) ?? { names: [], servers: [] },
  } satisfies Partial<ApiHandlers>
}
