// The HTTP server of the API: JSON over a Unix socket, over loopback TCP, or over TLS with a token or a deployer key.
// It authenticates and validates requests, then calls the handlers that it is given (see ../routes).
export { configuredAccess } from './access.ts'
export { apiAddresses, tcpAddresses } from './addresses.ts'
export { type Api, createApi } from './api.ts'
export { recycleBody } from './binary-body.ts'
export type { Deployers } from './deployer.ts'
export type { ResponseFilter } from './filter.ts'
export { assertNotFromAPage } from './guard.ts'
export type { ApiHandlers, Handlers } from './handlers.ts'
export { listen } from './listen.ts'
export { loadFastify } from './load-fastify.ts'
export type { OpenTunnel } from './tunnel.ts'
