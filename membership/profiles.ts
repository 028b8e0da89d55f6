/** Timing of the membership machine. All durations are in milliseconds. */
export interface Profile {
  /**
   * SWIM's protocol period T': how often an observer checks each subject. A subject is not probed if it was heard from
   * during the period. A shorter period costs more frames but detects silent nodes sooner: detection takes about two
   * periods plus the suspicion timeout. An unanswered probe delays the next probe for max(probeInterval, 2 *
   * probeTimeout) * (health score + 1), so an unhealthy node probes up to nine times less often (Lifeguard §IV-A).
   */
  readonly probeInterval: number
  /**
   * How long to wait for an ack before requesting indirect probes. Set it comfortably above the 99th percentile of the
   * round-trip time; the detector multiplies it by (health score + 1). Too low a value causes needless indirect probes,
   * and a value above half of `probeInterval` makes rounds overlap.
   */
  readonly probeTimeout: number
  /**
   * SWIM's k: the number of indirect probes. Each costs four frames and makes a suspicion caused by one bad path less
   * likely. A relay has 0.8 * probeTimeout to nack; a missing nack worsens this node's health score.
   */
  readonly relays: number
  /**
   * The timeout of a TCP probe, which checks the host of a silent daemon. A probe attempts several connections, so that
   * one lost packet cannot fail it. If the timeout is too short, a lossy path looks like a dead host. A longer one
   * detects dead hosts later.
   */
  readonly tcpProbeTimeout: number
  /**
   * The timeout of an `unreachable` suspicion (the host has stopped answering TCP probes) that enough observers have
   * reported. It does not depend on the fleet size. It must cover a gossip round trip, so that a member that others can
   * still reach has time to refute.
   */
  readonly unreachableGrace: number
  /**
   * Sets the minimum timeout of a `silence` suspicion: suspicionMult * max(1, log10 N) * probeInterval. The timeout
   * drops to this minimum after two confirmations.
   *
   * `silence` means that the daemon is silent while its host answers or cannot be checked. Crashed daemons and
   * unreachable hosts have their own timeouts, so this one can be long. A larger value tolerates longer pauses (a
   * suspended machine, a stalled disk) but detects hung processes later.
   */
  readonly suspicionMult: number
  /**
   * The timeout of an unconfirmed suspicion, as a multiple of the minimum (Lifeguard §IV-B). A larger value protects
   * members from one unhealthy observer, and delays detection when only one observer can see the member.
   */
  readonly suspicionMaxMult: number
  /**
   * Timeout of a `refused` suspicion (the host reports that nothing listens on the port), at any fleet size. Must cover
   * a gossip round trip. If it also covers a daemon restart, restarts are not reported as failures.
   */
  readonly refusedGrace: number
  /**
   * The mean interval between anti-entropy syncs with a random neighbour, with ±50% jitter. It bounds the time to
   * recover a statement that gossip dropped. A sync costs one frame of about 600 bytes when nothing differs.
   */
  readonly syncInterval: number
  /**
   * The redial delay doubles from `redialFirst` up to `redialLast`, and jitter shortens each delay by up to half.
   * `redialLast` bounds how long a healed partition goes unnoticed.
   */
  readonly redialFirst: number
  readonly redialLast: number
  /**
   * How long to keep a link that the overlay no longer wants, so that a brief change causes no reconnect. A longer
   * period keeps more sockets open under churn.
   */
  readonly unwantedGrace: number
  /**
   * The minimum interval between this node's health reports; the last of a burst is always sent. A shorter interval
   * shows progress and health sooner, but each report is gossiped to every member. The interval does not apply when a
   * node withdraws or restores a service, or when an intermittent node runs a new image.
   */
  readonly reportInterval: number
  /**
   * How often an intermittent member gossips a health report to show that it is online. It becomes `away` after two
   * intervals of silence. A shorter interval detects absence sooner, but each report goes to every member and wakes the
   * node's radio.
   */
  readonly announceInterval: number
  /** How long failed and left members stay listed. While listed, a failed member counts against its apps' budgets. */
  readonly reapAfter: number
}

/** The timing profile for members on one network, with round trips of a few milliseconds. */
export function lan(): Profile {
  return {
    probeInterval: 1_000,
    probeTimeout: 300,
    relays: 2,
    tcpProbeTimeout: 500,
    unreachableGrace: 500,
    suspicionMult: 10,
    suspicionMaxMult: 3,
    refusedGrace: 700,
    syncInterval: 30_000,
    redialFirst: 1_000,
    redialLast: 65_000,
    unwantedGrace: 30_000,
    reportInterval: 2_000,
    announceInterval: 60_000,
    reapAfter: 24 * 3_600_000,
  }
}

/** The timing profile for members across the internet: slower probes and longer timeouts. */
export function wan(): Profile {
  return {
    ...lan(),
    probeInterval: 5_000,
    probeTimeout: 1_500,
    tcpProbeTimeout: 3_000,
    unreachableGrace: 2_000,
    suspicionMult: 6,
    refusedGrace: 2_000,
    syncInterval: 60_000,
  }
}

/** The timing profile for members that all run on one machine, as in tests and demos. */
export function local(): Profile {
  return {
    ...lan(),
    probeTimeout: 200,
    tcpProbeTimeout: 400,
    suspicionMult: 5,
    refusedGrace: 500,
    syncInterval: 15_000,
    redialFirst: 250,
    redialLast: 5_000,
    unwantedGrace: 10_000,
    reportInterval: 200,
  }
}

export const PROFILES = { lan, wan, local } as const
