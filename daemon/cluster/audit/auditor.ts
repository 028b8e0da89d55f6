import pLimit from 'p-limit'
import { createTokenBucket } from '../../../membership/index.ts'
import {
  type AuditEntry,
  type AuditReport,
  createAuditCheck,
  type Digest,
  FleetError,
  type Millis,
  type NodeId,
  openAuditHead,
  readLine,
  type SignedHead,
  toFleetError,
} from '../../../protocol/index.ts'
import { allHeads } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import type { Trust } from '../trust/index.ts'
import type { Audit } from './audit.ts'
import type { AuditPosition } from './segments.ts'
import { AUDIT_HEADS, AUDIT_LOG, type AuditLogPage, pageOf } from './wire.ts'
import type { Witness } from './witness.ts'

/**
 * How many members are asked for their copies of an audit log's signed heads. A node that rewrote its log could hide
 * that only if all of these members colluded.
 */
const MAX_WITNESSES = 8
/** The maximum number of logs that are verified at once. */
const MAX_CONCURRENT = 4
const REQUEST_TIMEOUT_MS = 5_000
/** The rate limit on serving this node's audit log to peers, in pages per second. */
const PAGE_RATE = { burst: 512, rate: 16 }

const BEGINNING: AuditPosition = { entry: 1, line: 0 }
const isAfter = (a: AuditPosition, b: AuditPosition): boolean =>
  a.entry > b.entry || (a.entry === b.entry && a.line > b.line)

/** The result of verifying one log. `error` is set if the log could not be read to the end. */
export interface VerifiedLog extends AuditReport {
  readonly node: NodeId
  /** How many members supplied signed heads of the log. */
  readonly witnesses: number
  readonly error: string | null
}

/** Reads and verifies the audit logs of this node and of other members. */
export interface Auditor {
  /** Returns a raw page of a node's log and the next page's position. Throws `unavailable`, or the node's own error. */
  page(node: NodeId, from: AuditPosition, signal: AbortSignal): Promise<AuditLogPage>
  /** All parsable entries of a node's log, starting at `from`. */
  entries(node: NodeId, from: AuditPosition, signal: AbortSignal): AsyncGenerator<AuditEntry & { hash: Digest }>
  /** Collects the signed heads of `node`'s audit log, from the local store and from other members. */
  headsOf(node: NodeId, signal: AbortSignal): Promise<{ witnesses: number; envelopes: readonly Uint8Array[] }>
  examine(nodes: readonly NodeId[], signal: AbortSignal): Promise<VerifiedLog[]>
}

export interface AuditorInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'demand'>
  readonly audit: Audit
  readonly witness: Witness
  /** Live members, in any order. */
  readonly alive: () => readonly NodeId[]
  readonly now: () => Millis
}

export function createAuditor(init: AuditorInit): Auditor {
  const { network, trust, audit, witness, now } = init
  const throttle = createTokenBucket(PAGE_RATE.rate, PAGE_RATE.burst)
  const limit = pLimit(MAX_CONCURRENT)

  AUDIT_LOG.serve(network, async from => {
    if (!throttle.take(now(), 1))
      throw new FleetError('unavailable', 'too many audit log requests to this node; retry in a minute')
    return pageOf(audit.read(from))
  })

  const page: Auditor['page'] = async (node, from, signal) =>
    node === network.self
      ? pageOf(audit.read(from))
      : AUDIT_LOG.call(network, node, from, timeLimit(REQUEST_TIMEOUT_MS, signal))

  async function* lines(node: NodeId, from: AuditPosition, signal: AbortSignal): AsyncGenerator<string> {
    for (let next: AuditPosition | null = from; next !== null;) {
      const { lines, next: after } = await page(node, next, signal)
      yield* lines
      // A dishonest node must not be able to keep this loop running forever.
      if (after !== null && !isAfter(after, next))
        throw new FleetError(
          'corrupt',
          "cannot read the rest of the node's audit log: the node returned an invalid position for the next page",
        )
      next = after
    }
  }

  const headsOf: Auditor['headsOf'] = async (node, signal) => {
    const own = witness.heads(node)
    const envelopes = [...own.heads, ...own.conflicts].map(({ bytes }) => bytes)
    const others = init.alive().filter(other => other !== network.self && other !== node)
    const answers = await Promise.allSettled(
      others
        .slice(0, MAX_WITNESSES)
        .map(other => AUDIT_HEADS.call(network, other, node, timeLimit(REQUEST_TIMEOUT_MS, signal))),
    )
    const told = answers.flatMap(answer =>
      answer.status === 'fulfilled' && answer.value.length > 0 ? [answer.value] : [],
    )
    return { witnesses: told.length + (envelopes.length > 0 ? 1 : 0), envelopes: [...envelopes, ...told.flat()] }
  }

  /** Returns the distinct audit log heads that carry a valid signature of `node`. */
  const signed = (node: NodeId, envelopes: readonly Uint8Array[]): SignedHead[] => {
    const found = new Map<string, SignedHead>()
    for (const head of allHeads(witness.heads(node))) found.set(`${head.seq} ${head.hash}`, head)
    for (const bytes of envelopes) {
      try {
        const { body, clock } = openAuditHead(trust.demand(), bytes, now())
        if (body.node === node) found.set(`${body.seq} ${body.hash}`, { seq: body.seq, hash: body.hash, at: clock })
      } catch {
        // An audit log head that fails verification proves nothing about the node's log, so ignore it.
      }
    }
    return [...found.values()]
  }

  const examineOne = async (node: NodeId, signal: AbortSignal): Promise<VerifiedLog> => {
    // Fetch the log's signed heads first. Otherwise one could refer to an entry written after the log was read.
    const { witnesses, envelopes } = await headsOf(node, signal)
    const check = createAuditCheck(node, signed(node, envelopes))
    try {
      for await (const line of lines(node, BEGINNING, signal)) check.take(line)
      return { node, witnesses, error: null, ...check.end() }
    } catch (error) {
      const { problems, ...report } = check.end()
      // The read was cut short, so do not report the unread entries as missing.
      return {
        node,
        witnesses,
        ...report,
        problems: problems.filter(({ entry }) => entry <= report.last),
        error: toFleetError(error).message,
      }
    }
  }

  return {
    page,
    headsOf,
    async *entries(node, from, signal) {
      for await (const line of lines(node, from, signal)) {
        const { entry, actual } = readLine(line)
        if (entry !== undefined) yield { ...entry, hash: actual }
      }
    },
    examine: (nodes, signal) => Promise.all(nodes.map(node => limit(() => examineOne(node, signal)))),
  }
}
