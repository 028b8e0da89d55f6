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

export interface Probe extends Pick<settings.IngressSettings, 'httpsPort' | 'bind' | 'dns'> {
  readonly app: string
  readonly group: string
}

const causeOf = ({ name, code, message }: NodeJS.ErrnoException): string =>
  name === 'AbortError' ? 'no answer' : (code ?? message)

/** Resolves to the reason why a connection did not open, if any. */
const failureOf = (socket: Socket, event: string): Promise<string | undefined> =>
  once(socket, event, { signal: timeLimit(STEP_MS) })
    .then(() => undefined, causeOf)
    .finally(() => socket.on('error', () => undefined).destroy())

export async function handshakeProblem({ app, bind, httpsPort }: Probe, name: string): Promise<string | undefined> {
  const target = { host: localAddressOf(bind), port: httpsPort, servername: name, rejectUnauthorized: false }
  const cause = await failureOf(connectSecurely(target), 'secureConnect')
  return cause && `the ingress fails the TLS handshake (${cause}); see "fleetctl logs ${app}", or restart it`
}

export async function upstreamProblem({ dns, group }: Probe, service: string): Promise<string | undefined> {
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
