import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, label } from './fields.ts'

/** The most dependencies that all plans of a stack deploy may list together, which bounds its size in the ledger. */
export const MAX_STACK_DEPENDENCIES = 4096

/** Earlier plans of the same stack deploy, by their position in it. */
const positions = z.array(counter.max(LIMITS.apps)).max(LIMITS.apps)

/** What a plan waits for. A plan in `started` need not end: it is enough that its app has run for a while. */
export const dependenciesSchema = z.object({ healthy: positions, started: positions })
export type Dependencies = z.infer<typeof dependenciesSchema>

const apps = z.array(label).max(LIMITS.apps)
export const dependsOnSchema = z.object({ healthy: apps, started: apps })

/**
 * Makes a plan part of a stack deploy: plans with consecutive generations that start together, wait for each other, and
 * go back if one of them fails.
 */
export const stackPartSchema = z.object({
  name: label,
  /** The generation of the first plan, which identifies the deploy. */
  first: counter,
  plans: z.number().int().min(1).max(LIMITS.apps),
  after: dependenciesSchema,
  /** All apps that this one depends on, also those that the deploy leaves alone. It orders a later stop or start. */
  dependsOn: dependsOnSchema.optional(),
  /** The app keeps its new release if another fails, because it may have changed its data. */
  keep: z.literal(true).optional(),
})
export type StackPart = z.infer<typeof stackPartSchema>

export const STACK_PHASES = ['deploying', 'reverting', 'done', 'failed'] as const
export type StackPhase = (typeof STACK_PHASES)[number]

/** `failed` is for a rollout that ended by its own failure or an order. It makes the others `reverting`. */
export const STEP_STATES = ['waiting', 'running', 'done', 'failed', 'reverting', 'reverted'] as const
export type StepState = (typeof STEP_STATES)[number]
