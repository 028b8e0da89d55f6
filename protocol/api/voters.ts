import * as z from 'zod'
import { counter, label, nodeId } from '../statements/fields.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

const groupVotersSchema = z.object({
  group: label,
  epoch: counter,
  /** `name` falls back to the node id for a former member. `problem` says why the voter cannot vote, or is null. */
  voters: list(z.object({ node: nodeId, name: z.string(), problem: z.string().nullable() })),
  /** The command that recovers the ledger. Null if a majority of the voters answers, or if `cutOff` is set. */
  recover: z.string().nullable(),
  /** True if this host is running a plan with `coordination: local`, which needs no voters. */
  local: z.boolean(),
  /** Set if this host has reached no other member. It then cannot tell a lost quorum from its own isolation. */
  cutOff: z.boolean().optional(),
  /** Set if this host is intermittent and reaches neither a voter nor an always-on member. Implies `cutOff`. */
  offline: z.boolean().optional(),
  /** Set if too few unrevoked voters remain for a quorum, so that restarting voters cannot restore it. */
  quorumRevoked: z.boolean().optional(),
  /** Set if there would be a quorum but for voters whose disk is full or read-only. They resume by themselves. */
  awaitsDisk: z.boolean().optional(),
  /** Set if a majority may still be running across a network partition, so that `recover` would fork the ledger. */
  mayBePartitioned: z.boolean().optional(),
  /**
   * Set if there is no quorum, but none of the unresponsive voters is marked failed yet. They may just be overloaded.
   */
  mayBeSlow: z.boolean().optional(),
  /**
   * Set if none of the keys that signed the ledger's last recovery is still an operator's. Hosts that join cannot
   * verify that recovery, and so cannot use the ledger.
   */
  orphanedRecovery: z.boolean().optional(),
})
export type GroupVoters = z.infer<typeof groupVotersSchema>

const keptVoteSchema = z.object({ group: label, reason: z.string() })
/** A group in which a leaving node is still a ledger voter, and why no other member could take over that role. */
export type KeptVote = z.infer<typeof keptVoteSchema>

/** The response to a leave request. Empty if the node transferred all its voter roles. */
export const leftSchema = z.object({
  keptVotes: list(keptVoteSchema).optional(),
  /** Set if the node could not transfer its voter roles (`keptVotes`) and every other member has left. */
  lastMember: z.boolean().optional(),
  /** Set if the daemon is still transferring its voter roles. It logs the outcome. */
  handingOff: z.boolean().optional(),
  /**
   * Set if the node has not left yet. Lists the apps that it keeps serving until their replicas are running on other
   * hosts.
   */
  moving: list(z.string()).optional(),
  /** Set with `moving` while data is being copied, which has no time limit. Says how far that is. */
  progress: z.string().optional(),
  /** The apps whose data stays on this host, because no other host can take it. */
  keptData: list(z.string()).optional(),
})

export const VOTER_ROUTES = {
  'GET /v1/voters': {
    summary: 'Get the status of the voters in each group; with lost=true, list only groups that have lost their quorum',
    query: z.strictObject({ group: label.optional(), lost: z.literal('true').optional() }),
    result: z.object({ groups: list(groupVotersSchema) }),
  },
  'GET /v1/recoveries/orphaned': {
    summary: 'List the ledger recoveries that still apply but were signed by former operators',
    result: z.object({ statements: list(z.string()) }),
  },
} as const satisfies Record<string, Route>
