// packaging/debian/share/resolver-interface creates the interface and its address.

export const RESOLVER_INTERFACE = 'fleetd-dns'
/** Link-local and not loopback, so that containers reach it too. */
export const RESOLVER_ADDRESS = '169.254.53.53'
/** For proxies that ask over TCP many times a second: only on loopback does Linux reuse ports in TIME_WAIT. */
export const LOOPBACK_ADDRESS = '127.0.0.153'
export const DNS_PORT = 53
