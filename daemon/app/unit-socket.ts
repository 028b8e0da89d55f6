import { resolve } from 'node:path'
import type { Logger } from 'pino'

/** Warns if the API lacks the socket that the systemd unit's `ExecStop=` uses, since the unit ignores that failure. */
export function warnOfMissingSocket(api: readonly string[], log: Logger): void {
  const { NOTIFY_SOCKET, FLEETD_DATA_DIR, FLEETCTL_API } = process.env
  if (NOTIFY_SOCKET === undefined || FLEETD_DATA_DIR === undefined || FLEETCTL_API !== undefined) return
  const socket = resolve(FLEETD_DATA_DIR, 'fleetd.sock')
  if (api.some(address => address.startsWith('unix:') && resolve(address.slice('unix:'.length)) === socket)) return
  log.warn(
    `the API does not listen on unix:${socket}, so a reboot will not drain this host, and fleetd-resolver cannot reach the daemon; add that address to the "api" setting, or set FLEETCTL_API in fleetd.service and FLEETD_SOCKET in fleetd-resolver.service`,
  )
}
