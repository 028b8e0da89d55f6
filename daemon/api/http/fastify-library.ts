import type fastify from 'fastify'

// Bundled separately, with Fastify inside. Importing this module parses the library, and calling the function runs it.

export const evaluateFastify = async (): Promise<typeof fastify> => (await import('fastify')).default
