// Parsers for user input, shared by the flags, files and variables of fleetd and fleetctl. They load no library, so
// that fleetctl starts fast. yaml.ts needs a library, so it is imported separately.
export * from './address.ts'
export * from './duration.ts'
export * from './names.ts'
export * from './size.ts'
export * from './text.ts'
