// The DNS server (--dns): answers queries about members and services over UDP and TCP. Pure functions compute the
// answers from the member list, and server.ts only moves packets. It refuses names outside `fleet.`.
export { createDns, type Dns } from './server.ts'
