// The program of fleetd-resolver.service. Its argument is the daemon's API socket, or `--undo` to restore resolv.conf.
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DnsClient } from '../../../protocol/api/index.ts'
import { DNS_PORT, LOOPBACK_ADDRESS, RESOLVER_ADDRESS } from './address.ts'
import { ownClients } from './clients.ts'
import { daemonAt, FleetNames, requester } from './fleet-names.ts'
import { ResolvFile } from './resolv-file.ts'
import { routeFleetNames } from './resolved.ts'
import { type ResolverInit, startResolver } from './server.ts'
import { StackClients } from './stack-clients.ts'
import { forward } from './upstream.ts'

/** How often systemd-resolved is polled. It may be installed later, or lose its settings at any time. */
const RESOLVED_POLL_MS = 5_000

/** Returns an error logger for a retried operation. It suppresses consecutive identical errors. */
function reporter(operation: string): (error: unknown) => void {
  let last = ''
  return error => {
    const { message } = error as Error
    if (message !== last) process.stderr.write(`cannot ${operation}: ${message}\n`)
    last = message
  }
}

async function run(file: ResolvFile, socket: string): Promise<never> {
  const names = new FleetNames(daemonAt(socket))
  const request = requester<DnsClient>(socket)
  const clients = new StackClients((address, signal) => request(`/v1/dns/client?address=${address}`, signal))
  const upstream = (servers: readonly string[]) =>
    (servers.length > 0 ? servers : file.nameServers()).map(host => ({ host, port: DNS_PORT }))
  const init: Omit<ResolverInit, 'host'> = {
    port: DNS_PORT,
    isOwnClient: ownClients(),
    answerFleetName: query => names.answer(query),
    forward: (query, servers) => forward(query, upstream(servers)),
    findClient: address => clients.find(address),
  }
  await Promise.all([RESOLVER_ADDRESS, LOOPBACK_ADDRESS].map(host => startResolver({ ...init, host }))).catch(error => {
    reporter('serve DNS (if another DNS server here listens on all addresses, bind it to specific ones)')(error)
    process.exit(1)
  })
  process.once('SIGTERM', () => {
    file.stop()
    process.exit(0)
  })
  file.start()
  const report = reporter('configure systemd-resolved')
  await routeFleetNames().catch(report)
  if (process.env.NOTIFY_SOCKET !== undefined) execFileSync('systemd-notify', ['--ready'])
  for (;;) await sleep(RESOLVED_POLL_MS).then(routeFleetNames).catch(report)
}

const [, , argument = '/var/lib/fleetd/fleetd.sock'] = process.argv
const file = new ResolvFile('/etc/resolv.conf', reporter('change /etc/resolv.conf'))
if (argument === '--undo') file.stop()
else await run(file, argument)
