import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type Endpoint, FleetError, parseEndpoint } from '../../protocol/index.ts'
import { assertSocketPath, isUnix } from '../api/http/listen.ts'
import type { Config } from '../config/index.ts'

const FIRST_UNPRIVILEGED_PORT = 1024

interface Listener extends Endpoint {
  readonly setting: string
}

/** Returns the listen address checks of `--check-config`. Each throws `bad-input` if its address is unusable. */
export function addressChecks({ listen, api, web, serfRpc, dns, oci, fleetlock }: Config): (() => unknown)[] {
  const listeners = Object.entries({ listen, api, web, serfRpc, dns, oci, fleetlock }).flatMap(([setting, given]) =>
    [given ?? []].flat().flatMap(text => {
      const endpoint = isUnix(text) ? undefined : parseEndpoint(text)
      return endpoint === undefined ? [] : [{ setting, ...endpoint }]
    }),
  )
  // The daemon skips an IPv6 `listen` address that it cannot bind, as long as another `listen` address is set.
  const isOptional = ({ setting, host }: Listener): boolean =>
    setting === 'listen' && host.includes(':') && listen.length > 1
  const optional = listeners.filter(isOptional)
  const assertAnyBinds = (): Promise<string> =>
    Promise.any(optional.map(ownAddress)).catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
  const bound: Listener[] = []
  return [
    ...(optional.length === listen.length ? [assertAnyBinds] : []),
    ...api.filter(isUnix).map(address => () => assertSocketPath(address.slice('unix:'.length))),
    ...listeners
      .filter(listener => !isOptional(listener))
      .map(listener => async () => {
        const resolved = { ...listener, host: await ownAddress(listener) }
        const other = bound.find(each => overlap(each, resolved))
        bound.push(resolved)
        if (other === undefined) return
        const both = `${other.setting} and ${listener.setting} both use port ${listener.port}`
        throw new FleetError('bad-input', `${both}; give one of them a different port`)
      }),
  ]
}

const overlap = (a: Listener, b: Listener): boolean =>
  a.port !== 0 &&
  a.port === b.port &&
  (a.host === b.host || [a, b].some(({ host }) => host === (a.host.includes(':') ? '::' : '0.0.0.0'))) &&
  a.host.includes(':') === b.host.includes(':')

/**
 * Checks that the listener's host can be bound, and returns the resolved IP address. The check binds an ephemeral port,
 * because a running daemon may hold the configured port.
 */
async function ownAddress({ setting, host, port }: Listener): Promise<string> {
  const address = await bindBriefly(host, 0).catch(({ code }: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `${setting}: cannot listen on ${host} (${code}); give an address of this host`)
  })
  // If the configured port is privileged, also try to bind it, to check for permission. This works even if the port is
  // in use, because the kernel checks permissions first.
  if (port < FIRST_UNPRIVILEGED_PORT)
    await bindBriefly(host, port).catch(({ code }: NodeJS.ErrnoException) => {
      if (code === 'EACCES')
        throw new FleetError(
          'bad-input',
          `${setting}: this user may not listen on port ${port}; choose port ${FIRST_UNPRIVILEGED_PORT} or higher, or grant CAP_NET_BIND_SERVICE`,
        )
    })
  return address
}

async function bindBriefly(host: string, port: number): Promise<string> {
  const server = createServer(socket => socket.destroy())
  await once(server.listen({ host, port }), 'listening')
  const { address } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return address
}
