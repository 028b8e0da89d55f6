import type fastify from 'fastify'
import { nextTurn } from '../../base/turns.ts'

/** Loads Fastify in several turns of the event loop. */
export async function loadFastify(): Promise<typeof fastify> {
  await nextTurn()
  const { evaluateFastify } = await import('./fastify-library.ts')
  await nextTurn()
  const library = await evaluateFastify()
  await nextTurn()
  return library
}
