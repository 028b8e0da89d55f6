/** Resource limits for Serf clients. Sizes are in bytes and times in milliseconds. */
export const SERF_LIMITS = {
  /** The maximum number of concurrent connections. */
  clients: 256,
  /** The time allowed for the handshake and authentication. */
  handshakeTimeoutMs: 5_000,
  /** The maximum size of a header or body before authentication. The largest such message is the body of `auth`. */
  handshakeMessageBytes: 2 * 1024,
  /** The maximum size of a header or body after authentication: a 64 KiB payload plus its envelope. */
  message: 128 * 1024,
  /** The maximum nesting depth of arrays and maps. The protocol needs only 2. */
  depth: 4,
  /** The maximum number of unread output bytes per client. A client that exceeds it is disconnected. */
  queued: 4 * 1024 * 1024,
  /** The maximum number of event streams per client. */
  streams: 64,
  /** The maximum number of running queries per client. */
  queries: 32,
  /**
   * The delay between a query's last answer and its `done` record. Without the delay, the `serf` CLI can lose answers.
   * That CLI reads acks and responses from two channels, and stops as soon as one is closed and empty, even if the
   * other still holds answers. Serf's own agent needs no delay, because it always waits for the query's full timeout.
   */
  doneDelayMs: 100,
  /** The maximum number of queries that await one client's response. Beyond that, the oldest is dropped. */
  pending: 1024,
  /** The maximum number of event filters in one `stream` command. */
  filters: 64,
  /** The maximum length of a regular expression in a member filter. */
  pattern: 512,
  /** How many members are encoded per turn of the event loop. A batch takes at most about 10 ms. */
  batch: 200,
  /** How long a client gets to read pending output when its connection is closing. */
  drainTimeoutMs: 1_000,
} as const
