// Chooses one of a context's hosts with a read-only probe, before the command's first request. The command then stays
// with that host, so no request is ever sent twice.
import { FleetError, toFleetError } from '../../../protocol/errors.ts'
import { short } from '../../output/text.ts'
import { type ApiEndpoint, type ClientInit, createClient, type OwnedClient, type Prover } from '../client.ts'
import { recentOutages, recordOutage } from './outages.ts'
import type { Selection } from './select.ts'

/**
 * How long a host may take to accept the connection, and then to answer, while there is another to try. Hosts are tried
 * one at a time, because ssh may prompt for a password or a touch of the key.
 */
const PROBE_TIMEOUT_S = 3

export interface FailoverInit extends Omit<ClientInit, 'endpoint'> {
  readonly env: NodeJS.ProcessEnv
  /** Tells the user that the command does not use the context's first host. */
  readonly warn?: ((text: string) => void) | undefined
}

/** Creates the client for the selected daemon, or for the first available host of the selected context. */
export function clientFor(selection: Selection, init: FailoverInit): Omit<OwnedClient, 'probe'> {
  if (selection.fallbacks.length === 0) return createClient({ ...init, endpoint: selection.endpoint })
  let current: OwnedClient | undefined
  let isClosed = false
  // Load the key once, since that may prompt for its passphrase.
  let key: Promise<Prover | undefined> | undefined
  const prover = async (): Promise<Prover | undefined> => (key ??= init.prover?.())
  const open = (endpoint: ApiEndpoint, flags: readonly string[]): OwnedClient => {
    if (isClosed) throw new FleetError('unavailable', `the connection to ${endpoint.address} is closed`)
    const ssh = { ...init.ssh, flags: [...(init.ssh?.flags ?? []), ...flags] }
    current = createClient({ ...init, endpoint, prover, ssh })
    return current
  }
  let choice: Promise<OwnedClient> | undefined
  const chosen = (): Promise<OwnedClient> => (choice ??= choose(selection, init, open, () => isClosed))
  return {
    get address() {
      return (current ?? selection.endpoint).address
    },
    call: async (name, ...input) => (await chosen()).call(name, ...input),
    stream: async (name, input, onUpdate) => (await chosen()).stream(name, input, onUpdate),
    async *updates(name, input, until) {
      yield* (await chosen()).updates(name, input, until)
    },
    download: async (name, input) => (await chosen()).download(name, input),
    tunnel: async node => (await chosen()).tunnel(node),
    async close() {
      isClosed = true
      await current?.close()
    },
  }
}

async function choose(
  { endpoint: first, fallbacks, context }: Selection,
  { env, signal, timeout, warn }: FailoverInit,
  open: (endpoint: ApiEndpoint, sshFlags: readonly string[]) => OwnedClient,
  isClosed: () => boolean,
): Promise<OwnedClient> {
  const outages = recentOutages(env)
  const failedAt = ({ address }: ApiEndpoint): number => outages.get(address) ?? 0
  const endpoints = [first, ...fallbacks].sort((a, b) => failedAt(a) - failedAt(b))
  const failures = new Map<ApiEndpoint, FleetError>()
  for (const endpoint of endpoints) {
    const isLast = endpoint === endpoints.at(-1)
    const client = open(endpoint, isLast ? [] : ['-o', `ConnectTimeout=${PROBE_TIMEOUT_S}`])
    try {
      const { fleet } = await client.probe(isLast ? timeout : PROBE_TIMEOUT_S * 1000)
      assertMember(endpoint.address, fleet, context?.fleet)
      recordOutage(env, endpoint.address, false)
      const cause = failures.get(first)?.message ?? 'it failed in the last few minutes'
      if (endpoint !== first) warn?.(`using ${endpoint.address} instead of ${first.address}: ${cause}`)
      return client
    } catch (thrown) {
      await client.close()
      const error = toFleetError(thrown)
      if (signal.aborted || isClosed() || error.code === 'bad-input') throw thrown
      recordOutage(env, endpoint.address, true)
      // The usual advice, to raise --timeout, does not apply to a probe.
      const silence = `the daemon at ${endpoint.address} did not answer within ${PROBE_TIMEOUT_S} s`
      failures.set(endpoint, error.code === 'timeout' && !isLast ? new FleetError('timeout', silence) : error)
    }
  }
  const errors = [first, ...fallbacks].map(endpoint => failures.get(endpoint)!)
  throw new FleetError(
    errors[0]!.code,
    `none of the ${errors.length} hosts of context ${context?.name} is available; check the network, or select another member with --api`,
    { detail: { more: errors.map(({ message }) => message) } },
  )
}

/** A host may have left the fleet, or have been reinstalled, since it was added to the context. */
function assertMember(address: string, fleet: string | null, expected: string | undefined): void {
  if (fleet !== null && fleet === (expected ?? fleet)) return
  const found = fleet === null ? 'no fleet' : `another fleet, ${short(fleet)}`
  throw new FleetError(
    'refused',
    `the daemon at ${address} belongs to ${found}; if it will not return, remove it with "fleetctl context rm-host"`,
  )
}
