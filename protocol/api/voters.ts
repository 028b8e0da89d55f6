import * as z from 'zod'
import { counter, label, nodeId } from '../statements/fields.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

const groupVotersSchema = z.object({
  group: label,
  epoch: counter,
  /** `name` is the id of a voter that is no longer listed. `problem` says why it cannot vote; null if it can. */
  voters: list(z.object({ node: nodeId, name: z.string(), problem: z.string().nullable() })),
  /** The command that recovers the ledger. Null while a majority of the voters answers, and with `cutOff`. */
  recover: z.string().nullable(),
  /** This host follows a plan under its local ledger, which needs no voter. */
  local: z.boolean(),
  /** No majority answers, but this host has reached no other member, so it cannot tell whether the quorum is lost. */
  cutOff: z.boolean().optional(),
  /** This host is intermittent, and reaches neither a voter nor a steady member. `cutOff` is set too. */
  offline: z.boolean().optional(),
  /** A majority may be at work on the other side of a partition, where `recover` would make a second ledger. */
  mayBePartitioned: z.boolean().optional(),
  /** No current operator has signed the ledger's last recovery, so hosts that join cannot follow the ledger. */
  orphanedRecovery: z.boolean().optional(),
})
export type GroupVoters = z.infer<typeof groupVotersSchema>

const keptVoteSchema = z.object({ group: label, reason: z.string() })
/** A vote that a leaving node could not hand on. */
export type KeptVote = z.infer<typeof keptVoteSchema>

/** Empty if every vote was handed on. */
export const leftSchema = z.object({
  keptVotes: list(keptVoteSchema).optional(),
  /** Set with `keptVotes` if every other member has left. */
  lastMember: z.boolean().optional(),
  /** The daemon is still trying, and logs the outcome. */
  handingOff: z.boolean().optional(),
  /** The node has not left yet: it serves these apps until their replicas run on other hosts. */
  moving: list(z.string()).optional(),
})

export const VOTER_ROUTES = {
  'GET /v1/voters': {
    summary: 'Ask the voters of each group whether they can vote; with lost, list only groups without a majority',
    query: z.strictObject({ group: label.optional(), lost: z.literal('true').optional() }),
    result: z.object({ groups: list(groupVotersSchema) }),
  },
  'GET /v1/recoveries/orphaned': {
    summary: 'List the ledger recoveries in force whose signers are no longer operators',
    result: z.object({ statements: list(z.string()) }),
  },
} as const satisfies Record<string, Route>
