// Parsers for what people type, shared by the flags, files and variables of both programs. They load no library, so
// that fleetctl starts fast. yaml.ts does, and is imported separately.
export * from './address.ts'
export * from './duration.ts'
export * from './names.ts'
export * from './size.ts'
export * from './text.ts'
