// Service discovery: named services with a port, a health and a weight that drops to 0 before they stop.
// This host's services come from its configuration and its layers; those of peers come from their records.
// This folder opens sockets only for checks. DNS and the API serve what it knows.
export {
  hostsOf,
  indexServices,
  instancesInTurns,
  instancesOf,
  instancesOfService,
  isAvailable,
  scrapeTargets,
} from './catalog.ts'
export { type ServicesConfig, servicesSchema } from './config.ts'
export { createServices, GOING_DOWN, type Services } from './services.ts'
