import * as z from 'zod'
import { REFUSALS } from '../authority/refusals.ts'
import { address, counter, label, nodeId, time } from '../statements/fields.ts'
import { list } from './fields.ts'
import { memberStatus } from './fleet.ts'

/** The result of a TCP probe: accepted, refused, or no response. */
const tcpProbe = z.enum(['open', 'refused', 'none'])

/** Connectivity to one member, in both directions. */
export const peerCheckSchema = z.object({
  node: nodeId,
  name: label,
  status: memberStatus,
  /** The addresses that this node dials. */
  addresses: list(address),
  port: tcpProbe,
  /** Why the member's daemon did not respond; null if it did. */
  silence: z.string().nullable(),
  /**
   * How far the member's clock is ahead of this daemon's, and the margin of error. Null if the member did not respond.
   */
  clock: z.object({ aheadMs: z.number(), errorMs: z.number().nonnegative() }).nullable(),
  /**
   * The result of the member's TCP probe back to this node's advertised addresses. Null if the member did not respond.
   */
  back: tcpProbe.nullable(),
})
export type PeerCheck = z.infer<typeof peerCheckSchema>

/** A file of the data directory that was found damaged or missing. */
const damagedFileSchema = z.object({
  /** The file's path, relative to the data directory. */
  file: z.string(),
  at: time,
  problem: z.enum(['damaged', 'missing']),
  /** True if the file was restored from its backup copy, so nothing was lost. */
  restored: z.boolean(),
  consequence: z.string(),
})
export type DamagedFile = z.infer<typeof damagedFileSchema>

/** The daemon's diagnostics of its host and its connectivity, as used by `fleetctl doctor`. */
export const checkupSchema = z.object({
  /** The daemon's own clock, which never goes back, and the host's wall clock. */
  at: time,
  wall: time,
  /**
   * The time that this host uses to expire plans. Unlike `wall`, it is never earlier than a time known to have passed.
   * Older daemons omit this field.
   */
  trusted: time.optional(),
  /** In bytes: the image store's usage and quota, the disk's free space, and `--min-free`. */
  disk: z.object({ path: z.string(), used: counter, quota: counter, free: counter, minFree: counter }),
  /** The failure detector's local health score, from 0 (healthy) to 8 (worst). */
  healthScore: counter,
  /** The number of corrupt chunks that have not been repaired from a peer yet. */
  damagedChunks: counter,
  /** The files found damaged or missing in the last seven days. Older daemons omit this field. */
  damagedFiles: list(damagedFileSchema).optional(),
  /** The number of neighbours with an open link. */
  links: counter,
  /** When and where another daemon was last seen using this node's key, which means a copied data directory. */
  twin: z.object({ at: time, addresses: list(address) }).nullable(),
  /**
   * When and why a member last refused to admit this node. `aheadMs` is how far that member's clock is ahead, if
   * relevant.
   */
  refusal: z.object({ at: time, by: nodeId, reason: z.enum(REFUSALS), aheadMs: z.number().optional() }).optional(),
  /** The user that the daemon runs as. Older daemons omit it. */
  user: z.object({ uid: counter, name: z.string() }).optional(),
  /**
   * Whether the host can close the file descriptors that a program would inherit, and whether hard link protection is
   * on. Absent unless fleetd runs as root.
   */
  protections: z.object({ descriptors: z.boolean(), hardLinks: z.boolean() }).optional(),
  /**
   * Whether fleetd-resolver is enabled, and the error code if it fails to resolve this node's name. Older daemons omit
   * this field. `dns` is the address given with `--dns`.
   */
  names: z.object({ resolver: z.boolean(), error: z.string().nullable(), dns: z.string().optional() }).optional(),
  /** Connectivity to a sample of members that changes with each request, or to all members in a small fleet. */
  peers: list(peerCheckSchema),
})
export type CheckupResult = z.infer<typeof checkupSchema>
