// The DNS server (--dns): answers queries about members and services over UDP and TCP, and refuses names outside
// `fleet.`. Pure functions compute the answers from the member list; server.ts only sends and receives packets.
export { createDns, type Dns } from './server.ts'
