import type { FastifyInstance, FastifyReply } from 'fastify'
import type { Logger } from 'pino'
import * as z from 'zod'
import {
  check,
  FleetError,
  formatEndpoint,
  HTTP_STATUS,
  LIMITS,
  splitHostPort,
  toFleetError,
} from '../../../protocol/index.ts'
import { connectionLimit } from '../../base/descriptors.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Reboots } from '../../rollout/index.ts'
import { assertNotFromAPage, loadFastify } from '../http/index.ts'
import { listenError } from '../http/listen.ts'

const MAX_BODY_BYTES = 4 * 1024
/** The time limit for a request. It is below clients' own timeouts, so a client gets an explicit error and retries. */
const REQUEST_TIMEOUT_MS = 10_000

const bodySchema = z.object({
  client_params: z.object({
    id: z.string().min(1).max(LIMITS.name),
    group: z.string().min(1).max(LIMITS.name),
  }),
})

export interface FleetLockInit {
  readonly reboots: Reboots
  /** This host's group. */
  readonly group: () => string
  readonly log: Logger
}

export interface FleetLock {
  /** Exposed so that tests can inject requests. */
  readonly app: FastifyInstance
  /** Listens on a loopback `HOST:PORT`, and returns the bound address. Throws `unavailable` on failure. */
  listen(address: string): Promise<string>
  close(): Promise<void>
}

const MAX_CONNECTIONS = 64

/** Implements https://coreos.github.io/zincati/development/fleetlock/protocol for clients on this host. */
export async function createFleetLock({ reboots, group, log }: FleetLockInit): Promise<FleetLock> {
  const fastify = await loadFastify()
  const app = fastify({ logger: false, exposeHeadRoutes: false, bodyLimit: MAX_BODY_BYTES })
  app.server.maxConnections = connectionLimit(MAX_CONNECTIONS)
  // Parse every body as JSON: Zincati sends no content type, and `curl -d`, which the protocol's examples use, labels
  // the body as form data.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', { parseAs: 'string' }, app.getDefaultJsonParser('error', 'error'))
  app.addHook('onRequest', async request => {
    assertNotFromAPage(request.raw)
    if (request.headers['fleet-lock-protocol'] !== 'true')
      throw new FleetError('bad-input', 'the header "fleet-lock-protocol: true" is missing')
  })
  app.setErrorHandler((error, _request, reply) => refuse(reply, error, log))
  app.setNotFoundHandler((request, reply) =>
    refuse(reply, new FleetError('not-found', `unknown endpoint: ${request.method} ${request.url.slice(0, 200)}`), log),
  )

  /**
   * Returns the client's id. Throws `bad-input` if the request is for another group, because only this node's own group
   * budget can be enforced here.
   */
  const holderOf = (body: unknown): string => {
    const checked = check(bodySchema, body)
    if (!checked.success) throw new FleetError('bad-input', `${checked.issue.path.join('.')}: ${checked.issue.message}`)
    const { client_params: client } = checked.data
    if (client.group !== group())
      throw new FleetError(
        'bad-input',
        `this host is in group ${group()}, not ${client.group}; set the client's group to match (Zincati: [identity] group)`,
      )
    return client.id
  }

  const serve = (path: string, ask: (holder: string, signal: AbortSignal) => Promise<void>): void => {
    app.post(path, async (request, reply) => {
      await ask(holderOf(request.body), timeLimit(REQUEST_TIMEOUT_MS))
      return reply.code(200).send()
    })
  }
  serve('/v1/pre-reboot', reboots.lock)
  serve('/v1/steady-state', reboots.unlock)
  await app.ready()

  return {
    app,
    async listen(address) {
      const endpoint = splitHostPort(address)!
      await app.listen({ ...endpoint }).catch(error => {
        throw listenError('FleetLock clients', address, '--fleetlock', error)
      })
      const { port } = app.server.address() as { port: number }
      return formatEndpoint({ ...endpoint, port })
    },
    close: () => app.close(),
  }
}

/** Sends an error in FleetLock's format. */
function refuse(reply: FastifyReply, thrown: unknown, log: Logger): FastifyReply {
  const error = fromFastify(thrown)
  if (error.code === 'internal') log.error({ err: error.cause ?? error }, 'FleetLock request failed')
  return reply.code(HTTP_STATUS[error.code]).send({ kind: error.code.replaceAll('-', '_'), value: error.message })
}

/** Converts a thrown value to a FleetError. Fastify's own errors (body too large, invalid JSON) are client errors. */
function fromFastify(thrown: unknown): FleetError {
  const status = (thrown as { statusCode?: unknown }).statusCode
  if (!(thrown instanceof FleetError) && typeof status === 'number' && status >= 400 && status < 500)
    return new FleetError(status === 413 ? 'too-large' : 'bad-input', (thrown as Error).message, { cause: thrown })
  return toFleetError(thrown)
}
