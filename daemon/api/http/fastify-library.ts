import type fastify from 'fastify'

// This module is bundled separately, together with Fastify, to split loading into two steps. Importing the module
// parses Fastify's code, and calling `evaluateFastify` executes it.

export const evaluateFastify = async (): Promise<typeof fastify> => (await import('fastify')).default
