// How a program is run and checked. The same schemas read a host's YAML, deploy.yaml and the manifest of a release.
export * from './checks.ts'
export * from './coerce.ts'
export * from './container.ts'
export * from './durations.ts'
export * from './run.ts'
export * from './text.ts'
export * from './variables.ts'
