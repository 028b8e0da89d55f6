// Bulk data channels over TLS connections that share libp2p's port.
export { type Bulk, createBulk } from './bulk.ts'
