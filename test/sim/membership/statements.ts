import type { GossipKind, VerifiedStatement } from '../../../membership/index.ts'
import {
  type Digest,
  type Dismissal,
  encode,
  type FleetId,
  HEALTH_REPORT,
  millis,
  type NodeId,
  type NodeRecord,
  type Statement,
  type StatementKind,
  sha256,
} from '../../../protocol/index.ts'
import type { Host, WorldOptions } from './types.ts'

const KINDS = ['record', 'vitals', 'suspicion', 'dismissal'] as const

/** Simulates signed statements. Real signatures are unnecessary, because only `signer` can create a statement. */
export interface Statements {
  signer(host: Host, clock: () => number): <T>(kind: StatementKind<T>, content: T) => Statement<T>
  /** Returns the statement for these bytes. */
  read(kind: GossipKind, bytes: Uint8Array): VerifiedStatement
  /** Whether the host accepts the statement. False only if an injected bug makes the host ignore it. */
  believes(host: Host, heard: VerifiedStatement): boolean
}

export function createStatements(
  options: Pick<WorldOptions, 'healthReport' | 'fault'>,
  byId: ReadonlyMap<NodeId, Host>,
): Statements {
  /** All statements so far. Each statement's bytes start with its index in this array instead of a signature. */
  const said: VerifiedStatement[] = []
  /** Deduplicates statements with the same content, host and time. */
  const byWords = new Map<Digest, Statement<unknown>>()
  const signer =
    (host: Host, clock: () => number) =>
    <T>(kind: StatementKind<T>, content: T): Statement<T> => {
      // To suppress a health report, blank its node ID, so that even the host's own member table ignores it.
      const unsaid =
        options.healthReport === 'never' && kind.domain === HEALTH_REPORT.domain && host.class !== 'intermittent'
      // Copy field by field, as a decoder does. Object spread would give each copy its own V8 shape and slow down
      // reads.
      const body = Object.fromEntries(Object.entries(unsaid ? { ...content, node: '' } : (content as object))) as T
      const words = encode([kind.domain, host.id, clock(), body])
      const id = sha256(words)
      const again = byWords.get(id)
      if (again !== undefined) return again as Statement<T>
      const bytes = Buffer.concat([Buffer.alloc(3), words])
      bytes.writeUIntBE(said.length, 0, 3)
      const statement: Statement<T> = {
        bytes,
        id,
        domain: kind.domain,
        fleet: '' as FleetId | '',
        clock: millis(clock()),
        signers: [],
        body,
      }
      const tag = KINDS.find(each => each === kind.domain.split('/')[1])
      byWords.set(id, statement)
      said.push({ kind: tag, statement, observer: host.id } as unknown as VerifiedStatement)
      if (tag === 'dismissal') notePruning(body as Dismissal)
      if (tag === 'record') host.said = body as NodeRecord
      return statement
    }
  /**
   * Records that `force-leave --prune` has removed a stopped host from the member list. Does nothing if the host has
   * signed a newer member record, because that record overrides the force-leave.
   */
  const notePruning = ({ subject, epoch, seq, presence, prune }: Dismissal): void => {
    const host = byId.get(subject)!
    const { said: last, process } = host
    host.pruned ||=
      prune && process === undefined && last?.epoch === epoch && last.seq === seq && last.presence === presence
  }
  const read = (kind: GossipKind, bytes: Uint8Array): VerifiedStatement =>
    kind === 'document' ? { kind, bytes } : said[(bytes[0]! << 16) | (bytes[1]! << 8) | bytes[2]!]!
  const believes = (host: Host, heard: VerifiedStatement): boolean => {
    if (options.fault === undefined || heard.kind === 'document') return true
    const { body } = heard.statement
    const ofItself = ('node' in body ? body.node : body.subject) === host.id
    const saidByOthers = heard.kind === 'suspicion' || heard.kind === 'dismissal'
    const deaf =
      (options.fault === 'epoch-not-persisted' && ofItself) ||
      (options.fault === 'never-refutes' && ofItself && saidByOthers) ||
      (options.fault === 'ignores-dismissals' && heard.kind === 'dismissal' && host.index % 2 === 1)
    return !deaf
  }
  return { signer, read, believes }
}
