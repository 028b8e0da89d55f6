import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, label, nodeId } from '../statements/fields.ts'
import { placementSchema } from '../statements/rollout.ts'
import { STACK_PHASES, STEP_STATES } from '../statements/stack.ts'
import { preflightSchema } from './apps.ts'
import { list } from './fields.ts'
import { submissionSchema } from './rollouts.ts'
import type { Route } from './route.ts'

/** The most bytes that the plans of one stack deploy may have together. They travel in one message with two ledger values. */
export const MAX_STACK_PLAN_BYTES = 384 * 1024

const stepViewSchema = z.object({
  app: label,
  generation: counter,
  state: z.enum(STEP_STATES),
  /** The release that the step deploys, as `name:version`. */
  version: z.string().nullable(),
  /** With the state `waiting`: the apps that hold it back. */
  waitsFor: list(label).optional(),
  /** Set if the app was new, and so was stopped instead of going back. */
  stopped: z.literal(true).optional(),
  /** Set if the step only restarts the app or changes its placement. */
  sameRelease: z.literal(true).optional(),
  /** Set if the step's rollout is paused. */
  paused: z.literal(true).optional(),
})
export type StepView = z.infer<typeof stepViewSchema>

const stackDeploySchema = z.object({
  stack: label,
  group: label,
  /** The generation of the first step, which identifies the deploy. */
  generation: counter,
  phase: z.enum(STACK_PHASES),
  steps: list(stepViewSchema),
})
export type StackDeployView = z.infer<typeof stackDeploySchema>

const group = z.strictObject({ group: label })

export const STACK_ROUTES = {
  'POST /v1/stacks/:group/placement': {
    summary: 'Choose the hosts for several releases that are to be deployed together, without changing anything',
    params: group,
    body: z.strictObject({
      apps: z
        .array(preflightSchema.omit({ restart: true }).required().extend({ placement: placementSchema.nullable() }))
        .max(LIMITS.apps),
      allowDataLoss: z.literal(true).optional(),
    }),
    maxBody: 8 * 1024 * 1024,
    /** Lists only the apps that have `replicas`. */
    result: z.object({ apps: list(z.object({ app: label, assignment: list(nodeId) })) }),
  },
  'POST /v1/stacks': {
    summary: 'Start all signed plans of a stack deploy, or none of them',
    body: z.strictObject({ plans: z.array(submissionSchema.shape.statement).min(1).max(LIMITS.apps) }),
    maxBody: 2 * MAX_STACK_PLAN_BYTES,
    result: stackDeploySchema,
  },
  'GET /v1/stacks/:group': {
    summary:
      "List a group's unfinished stack deploys and its last few finished ones, as this daemon last heard of them",
    params: group,
    result: z.object({ deploys: list(stackDeploySchema) }),
  },
} as const satisfies Record<string, Route>
