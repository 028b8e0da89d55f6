// Service discovery. A service has a name, a port, a health status, and a weight that drops to 0 before it stops.
// This host's services come from its configuration and its layers; those of peers come from their records.
// This folder opens sockets only for health checks. Clients query the services through DNS and the API.
export * from './catalog.ts'
export type { ServicesConfig } from './config.ts'
export { createServices, type Services } from './services.ts'
