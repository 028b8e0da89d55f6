// Loads and validates the daemon's configuration. Precedence, highest first: flags, environment, files, defaults. An
// error gives the location, the value found and the value expected. Nothing here starts or connects to anything.
export { loadConfig } from './load.ts'
export { changesBetween } from './reload.ts'
export { type Config, DEFAULT_LABELS, defaultDataDir } from './schema.ts'
