import { isDeepStrictEqual } from 'node:util'
import {
  type Coordinate,
  HEALTH_REPORT,
  type HealthReport,
  type Millis,
  millis,
  type NodeId,
  type NodeRecord,
  packCoordinate,
  RECORD,
  type Statement,
  type StatementKind,
} from '../../protocol/index.ts'
import { createCoordinatePublisher } from '../coordinates/publisher.ts'
import { isMetered, METERED_KEEPALIVE_MS } from '../metered.ts'
import type { Profile } from '../profiles.ts'
import type { SelfRecord, SelfReport } from '../state/types.ts'
import { watchServices } from './service-changes.ts'

/**
 * The minimum interval between publications of this node's record, so that refuting repeated suspicions cannot flood
 * the fleet. It is far below the shortest suspicion timeout, so a refutation still arrives in time.
 */
const RECORD_INTERVAL_MS = 200
/**
 * How long this node's record keeps reporting a duplicate identity after the other daemon was last detected. It is
 * longer than a redial plus an anti-entropy round.
 */
const DUPLICATED_FOR_MS = 3 * 60_000

/** A field that is changed to undefined is removed, since peers reject a record that contains that value. */
export const changedRecord = (record: SelfRecord, change: Partial<SelfRecord>): SelfRecord =>
  Object.fromEntries(Object.entries({ ...record, ...change }).filter(([, value]) => value !== undefined)) as SelfRecord

/** This node's own record, health report and incarnation, and when to sign new ones. */
export interface LocalNode {
  readonly record: SelfRecord
  readonly epoch: number
  readonly seq: number
  readonly leaving: boolean
  change(now: Millis, change: Partial<SelfRecord>): void
  /** Sets the health report. A new one is published only if it differs from the last. */
  setHealthReport(now: Millis, healthReport: SelfReport): void
  /**
   * Sets this node's network (Vivaldi) coordinate, which every health report includes. A large enough change triggers a
   * new report.
   */
  locate(now: Millis, coordinate: Coordinate): void
  /** Schedules a newer member record, to refute a suspicion or a `fleetctl force-leave` of this node. */
  refute(now: Millis): void
  /**
   * Raises this node's epoch above `epoch`. This is needed when a peer holds a record of this node that is newer than
   * any that this process has signed, e.g. after the data directory was restored from a backup.
   */
  bumpEpoch(now: Millis, epoch: number): void
  /** Sets a temporary flag in this node's gossiped record, saying that a second daemon runs with this node's key. */
  reportDuplicate(now: Millis): void
  leave(now: Millis): void
  /**
   * Signs and returns this node's member record and health report. Each is undefined unless it is due to be published.
   */
  signDue(now: Millis): { record: Statement<NodeRecord> | undefined; healthReport: Statement<HealthReport> | undefined }
  nextAt(): number
}

const runsNewImage = (last: SelfReport, next: SelfReport): boolean =>
  next.layers.some(({ digest }) => digest !== null && !last.layers.some(layer => layer.digest === digest))

export function createLocalNode(
  init: {
    readonly self: NodeId
    readonly epoch: number
    readonly record: SelfRecord
    readonly now: Millis
    readonly profile: Profile
    readonly sign: <T>(kind: StatementKind<T>, body: T) => Statement<T>
  },
  members?: () => number,
): LocalNode {
  const { self, profile } = init
  const never = Number.POSITIVE_INFINITY
  let healthReport: SelfReport = { health: 'unknown', reason: '', layers: [], images: [], taint: [] }
  let reportSeq = 0
  const isUrgent = watchServices()
  const publisher = createCoordinatePublisher(members)
  let recordAt: number = init.now
  let recordDue: number = init.now
  let duplicatedUntil = never
  let reportAt = Number.NEGATIVE_INFINITY
  const announceAfterMs = (record: SelfRecord): number =>
    record.class !== 'intermittent' ? never : isMetered(record) ? METERED_KEEPALIVE_MS : profile.announceInterval
  let reportDue = init.now + announceAfterMs(init.record)

  const dueRecord = (now: Millis): void => {
    recordDue = Math.min(recordDue, Math.max(now, recordAt + RECORD_INTERVAL_MS))
  }

  const localNode: { -readonly [K in keyof LocalNode]: LocalNode[K] } = {
    record: init.record,
    epoch: init.epoch,
    seq: 0,
    leaving: false,
    change(now, change) {
      localNode.record = changedRecord(localNode.record, change)
      dueRecord(now)
      reportDue = Math.min(reportDue, now + announceAfterMs(localNode.record))
    },
    setHealthReport(now, next) {
      if (reportSeq > 0 && isDeepStrictEqual(next, healthReport)) return
      // An intermittently connected host reports a new image at once. If it went offline before reporting, members
      // would keep showing its old image until it reconnected.
      if (localNode.record.class === 'intermittent' && runsNewImage(healthReport, next)) reportDue = now
      if (isUrgent(next.services)) reportDue = now
      healthReport = next
      reportDue = Math.min(reportDue, Math.max(now, reportAt + profile.reportInterval))
    },
    locate(now, coordinate) {
      publisher.moved(now, coordinate)
      if (publisher.due(now) && !isMetered(localNode.record))
        reportDue = Math.min(reportDue, Math.max(now, reportAt + profile.reportInterval))
    },
    refute: dueRecord,
    bumpEpoch(now, theirs) {
      if (theirs < localNode.epoch) return
      localNode.epoch = theirs + 1
      localNode.seq = 0
      dueRecord(now)
      if (reportSeq > 0) reportDue = Math.min(reportDue, Math.max(now, reportAt + profile.reportInterval))
    },
    reportDuplicate(now) {
      duplicatedUntil = now + DUPLICATED_FOR_MS
      dueRecord(now)
    },
    leave(now) {
      localNode.leaving = true
      recordDue = now
    },
    signDue(now) {
      const { record, epoch, leaving } = localNode
      const signed: { record: Statement<NodeRecord> | undefined; healthReport: Statement<HealthReport> | undefined } = {
        record: undefined,
        healthReport: undefined,
      }
      if (now >= duplicatedUntil) {
        duplicatedUntil = never
        dueRecord(now)
      }
      if (now >= recordDue) {
        localNode.seq += 1
        recordAt = now
        recordDue = never
        const presence = leaving ? ('left' as const) : ('here' as const)
        const flags = duplicatedUntil === never ? {} : { duplicated: true as const }
        signed.record = init.sign(RECORD, { ...record, ...flags, node: self, epoch, seq: localNode.seq, presence })
      }
      if (now >= reportDue && !leaving) {
        reportSeq += 1
        reportAt = now
        reportDue = now + announceAfterMs(record)
        const place = publisher.publish(now)
        signed.healthReport = init.sign(HEALTH_REPORT, {
          ...healthReport,
          node: self,
          epoch,
          seq: reportSeq,
          ...(place === undefined ? {} : { coordinate: packCoordinate(place) }),
        })
      }
      return signed
    },
    nextAt: () => millis(Math.min(recordDue, duplicatedUntil, localNode.leaving ? never : reportDue)),
  }
  return localNode
}
