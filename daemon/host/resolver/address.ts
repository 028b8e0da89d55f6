// The DNS resolver's network interface and addresses. packaging/debian/share/resolver-interface creates the interface
// and assigns its address.

export const RESOLVER_INTERFACE = 'fleetd-dns'
/** The resolver's listen address. It is link-local rather than loopback, so that containers can reach it too. */
export const RESOLVER_ADDRESS = '169.254.53.53'
/**
 * A second listen address, on loopback, for proxies that make many TCP queries. On any other address they could run out
 * of ports, because Linux reuses TIME_WAIT ports only on loopback.
 */
export const LOOPBACK_ADDRESS = '127.0.0.153'
export const DNS_PORT = 53
/** A name that the resolver answers itself, to show that it knows the stacks of its clients. */
export const STACKS_PROBE = 'stacks.resolver.fleet'
