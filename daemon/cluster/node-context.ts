import type { Logger } from 'pino'
import type { Millis, Random } from '../../protocol/index.ts'
import type { DataDir } from '../base/state/index.ts'
import type { TrustedClock } from '../base/trusted-clock.ts'
import type { Network } from '../network/index.ts'
import type { Subscriptions } from '../network/subscriptions.ts'
import type { Audit } from './audit/index.ts'
import type { FleetClock } from './fleet-clock.ts'
import type { FleetDocuments } from './fleet-documents.ts'
import type { MemberDirectory } from './members/directory.ts'
import type { Metered } from './metered.ts'
import type { NodeLabels, Trust } from './trust/index.ts'

/** The basic services of a node, which most parts of the daemon need. */
export interface NodeContext {
  readonly dataDir: DataDir
  readonly network: Network
  readonly subscriptions: Subscriptions
  readonly trust: Trust
  readonly directory: MemberDirectory
  readonly metered: Metered
  readonly documents: FleetDocuments
  readonly audit: Audit
  /** This node's current class, group, zone and tags. */
  readonly labels: () => NodeLabels
  /** The steady clock, for timers. It may be ahead of the host's clock, so use `wallClock` for timestamps. */
  readonly now: () => Millis
  /**
   * The clock for checking whether a plan has expired. Setting the host's clock back does not by itself rewind this
   * one.
   */
  readonly latest: TrustedClock
  readonly fleetClock: FleetClock
  readonly random: Random
  readonly log: Logger
}
