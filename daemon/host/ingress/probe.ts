// Tests the way that a request takes through this host's ingress, without sending one to the app.
import { Resolver } from 'node:dns/promises'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { connect as connectSecurely } from 'node:tls'
import type { settings } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { DNS_PORT, LOOPBACK_ADDRESS } from '../resolver/index.ts'
import { localAddressOf } from './caddy-config.ts'

const STEP_MS = 1_500
const MAX_INSTANCES = 4
/** How long a test that has passed is not repeated. */
const PASSED_MS = 5_000

interface Probe extends Pick<settings.IngressSettings, 'httpsPort' | 'bind' | 'dns'> {
  readonly app: string
  readonly group: string
}

export class Prober {
  private readonly results = new Map<string, Promise<string | undefined>>()

  /** Says why a request for the name would not reach the service. Never rejects. */
  async problem(probe: Probe, name: string, service: string): Promise<string | undefined> {
    const problems = await Promise.all([
      this.shared(`name ${name}`, () => handshakeProblem(probe, name)),
      this.shared(`service ${service}`, () => upstreamProblem(probe, service)),
    ])
    return problems.find(problem => problem !== undefined)
  }

  /** Runs a test once for all who ask meanwhile. */
  private shared(key: string, test: () => Promise<string | undefined>): Promise<string | undefined> {
    const run = async (): Promise<string | undefined> => {
      const problem = await test().catch(causeOf)
      setTimeout(() => this.results.delete(key), problem === undefined ? PASSED_MS : 0).unref()
      return problem
    }
    if (!this.results.has(key)) this.results.set(key, run())
    return this.results.get(key)!
  }
}

const causeOf = ({ name, code, message }: NodeJS.ErrnoException): string =>
  name === 'AbortError' ? 'no answer' : (code ?? message)

/** Resolves to the reason why a connection did not open, if any. */
const failureOf = (socket: Socket, event: string): Promise<string | undefined> =>
  once(socket, event, { signal: timeLimit(STEP_MS) })
    .then(() => undefined, causeOf)
    .finally(() => socket.on('error', () => undefined).destroy())

async function handshakeProblem({ app, bind, httpsPort }: Probe, name: string): Promise<string | undefined> {
  const target = { host: localAddressOf(bind), port: httpsPort, servername: name, rejectUnauthorized: false }
  const cause = await failureOf(connectSecurely(target), 'secureConnect')
  return cause && `the ingress fails the TLS handshake (${cause}); see "fleetctl logs ${app}", or restart it`
}

async function upstreamProblem({ dns, group }: Probe, service: string): Promise<string | undefined> {
  const resolver = new Resolver({ timeout: STEP_MS, tries: 1 })
  const server = dns ?? `${LOOPBACK_ADDRESS}:${DNS_PORT}`
  resolver.setServers([server])
  try {
    const instances = (await resolver.resolveSrv(`${service}.service.${group}.fleet`)).slice(0, MAX_INSTANCES)
    const failures = await Promise.all(
      instances.map(async ({ name, port }) => {
        const [host] = await resolver.resolve4(name).catch(() => resolver.resolve6(name))
        const cause = await failureOf(connect({ host, port }), 'connect')
        return cause && `${host}:${port} (${cause})`
      }),
    )
    return failures.includes(undefined)
      ? undefined
      : `the ingress cannot connect to service ${service} at ${failures[0]}; check its port, and that the app does not listen on loopback only`
  } catch (error) {
    const cause = causeOf(error as Error)
    return ['ENOTFOUND', 'ENODATA'].includes(cause)
      ? `service ${service} has no healthy instance`
      : `the ingress cannot look up instances at ${server} (${cause}); start fleetd-resolver`
  }
}
