/** Limits on untrusted input. Input over a limit is refused, never truncated. Sizes are bytes, times milliseconds. */
export const LIMITS = {
  /** The maximum size of a frame on a link stream, which bounds what a neighbour can make this node buffer. */
  linkFrame: 512 * 1024,
  /** The maximum size of an RPC request or response. A plan for 4,000 nodes fits. */
  rpcMessage: 1024 * 1024,
  /** The maximum size of a frame on a bulk channel, which carries about 1 MiB of chunks plus framing. */
  channelFrame: 2 * 1024 * 1024,
  /**
   * The lowest allowed rate limit for chunk transfers, in bytes per second. With a lower limit, even the rate limiter's
   * smallest burst would overshoot by more than the allowed 10%. The transfer timeouts also assume at least this rate.
   */
  lowestRate: 10_000,
  /** The maximum size of a gossiped message. */
  gossip: 256 * 1024,
  record: 8 * 1024,
  /**
   * How many ids of past and present members a daemon keeps, so that those members can rejoin after their invites
   * expire.
   */
  roll: 100_000,
  healthReport: 16 * 1024,
  suspicion: 1024,
  dismissal: 1024,
  certificate: 4 * 1024,
  invite: 2 * 1024,
  inviteRevocation: 6 * 1024,
  /**
   * The maximum number of recorded invites, and how long each is kept after it expires. Twice as many are allowed when
   * recording a revocation or the use of a single-use invite.
   */
  invites: 4096,
  inviteHistory: 30 * 24 * 60 * 60_000,
  /**
   * The maximum number of recorded joins, per invite and in total. Beyond that, the hosts that joined with an invite
   * are found from the members' own certificates.
   */
  usesPerInvite: 64,
  inviteUses: 8192,
  launch: 1024,
  claim: 1536,
  policy: 64 * 1024,
  /** The maximum size of a plan, which lists its whole roster at about 60 bytes per node. */
  plan: 256 * 1024,
  order: 4 * 1024,
  /** The maximum size of a one-off command with its signatures. */
  runOrder: 32 * 1024,
  /** The maximum size of a ledger value, which holds the permits and each app's state and history. */
  ledgerValue: 240 * 1024,
  /** The maximum number of apps per group, and of replicas per app. */
  apps: 256,
  replicas: 256,
  revocation: 2 * 1024,
  /** How many re-signed revocations may be submitted with a policy. */
  revocationsWithPolicy: 1024,
  /** The maximum size of a ledger recovery, which lists a group's members and apps. */
  recovery: 240 * 1024,
  endorsement: 1024,
  auditHead: 1024,
  /** The maximum size of an evidence bundle. */
  evidence: 256 * 1024,
  /**
   * The maximum number of signed heads stored for each node's audit log. The newest, the oldest and some in
   * between are kept.
   */
  auditHeads: 16,
  /** The maximum size of a user event, which allows for the largest payload and the longest `after` list. */
  event: 68 * 1024,
  eventPayload: 64 * 1024,
  /** The maximum number of characters in an event name. */
  eventName: 128,
  /**
   * The maximum number of causal predecessors listed in an event. Ordering is exact for up to this many concurrent
   * events.
   */
  eventAfter: 16,
  manifest: 64 * 1024,
  /** The maximum number of blobs in an `oci` image. Each takes about 72 bytes of the manifest. */
  blobs: 512,
  /** The maximum size of a registry push statement: two references, four digests and a certificate. */
  push: 8 * 1024,
  /** How many of the newest registry pushes are kept, in total and per node. */
  pushes: 8192,
  pushesOfNode: 4096,
  /** The maximum size of a chunk index. At under 40 bytes per chunk, it allows an image of about 170 GiB. */
  chunkIndex: 128 * 1024 * 1024,
  roster: 4096,
  /**
   * The maximum number of members in a ledger recovery. Any of them might be down, so each gets a permit in the new
   * ledger, and all those permits must fit in its value.
   */
  recoveredMembers: 400,
  /** The maximum numbers of waves, windows, zones and earlier images in one plan. */
  waves: 32,
  windows: 8,
  zones: 256,
  lineage: 16,
  /** The maximum numbers of milestones in one plan, and of the images that it lists as following them. */
  milestones: 32,
  milestoneFollowers: 512,
  /** How many characters of an image's digest a milestone lists. */
  digestPrefix: 12,
  /** The maximum size of a query's payload, and of one node's response. */
  queryPayload: 64 * 1024,
  queryResponse: 64 * 1024,
  /** The maximum size of a whole query, including its filters. */
  query: 128 * 1024,
  queryNodes: 512,
  queryLabels: 64,
  queryTimeout: 10 * 60_000,
  /** The maximum number of tag patterns in a query, and of characters in each pattern. */
  tagPatterns: 8,
  tagPattern: 256,
  name: 128,
  /** The maximum number of characters in the reason given for an action. */
  reason: 1024,
  tags: 64,
  tagKey: 64,
  tagValue: 512,
  /**
   * The maximum total size of a host's tags. Larger tags would not fit in the host's record, and a lower limit would
   * reject tags that fleetd 0.1 accepted.
   */
  tagBytes: 7.5 * 1024,
  addresses: 16,
  layers: 128,
  /** How many layers, services or apps of a permit fleetd 0.3 reads in one list. The rest go in fields that it ignores. */
  listedLayers: 16,
  /** The maximum size of the compressed rest of a record or health report, once it is unpacked. */
  overflow: 128 * 1024,
  /** The maximum number of slots per layer. They are named `a` to `i`. */
  slots: 9,
  /** The maximum number of secrets per release, and the maximum size of a secret's value. */
  releaseSecrets: 256,
  secretValue: 64 * 1024,
  /** How many secrets fleetd 0.3 reads in a manifest's `secrets`. A release lists the rest in its run settings. */
  listedSecrets: 64,
  /** The maximum size of a secret's statement, and how many extra hosts and older versions it may list. */
  secret: 24 * 1024,
  secretHosts: 256,
  secretVersions: 96,
  secretComparison: 48 * 1024,
  /** The maximum number and total size of the secret versions and removals that one host stores. */
  storedSecrets: 4096,
  storedSecretBytes: 16 * 1024 * 1024,
  /** How much of that a stack may have for its deployer key to add more. */
  stackSecrets: 1024,
  stackSecretBytes: 2 * 1024 * 1024,
  /** The maximum number of snapshots in a repository, and the maximum size of its catalog. */
  snapshots: 400,
  catalog: 384 * 1024,
  /** How many other hosts may hold an app's snapshots. */
  snapshotCopies: 8,
  /** How many of the newest snapshots of an offsite repository are listed. */
  offsiteSnapshots: 300,
  /** The maximum number of services per node. */
  services: 128,
  /** The maximum number of scheduled jobs per app. */
  jobs: 16,
  /** The maximum number of host promises per node. */
  promises: 16,
  images: 64,
  /**
   * The maximum number of image replicas that a node's health report may list as stored (`namedCopies`), and as
   * assigned to the node but missing (`lackingCopies`).
   */
  namedCopies: 32,
  lackingCopies: 8,
  /** The highest replica count for one image. */
  copies: 64,
  /** How far a signer's clock may be ahead of this host's before the statement is refused. */
  clockSkew: 5 * 60_000,
  /**
   * How long a connection may stay open without presenting a certificate. The timeout is generous because handshakes
   * are slow when a whole fleet dials one small host at once. With a shorter timeout, they would all fail and retry
   * forever.
   */
  admission: 15_000,
  /**
   * The maximum number of pending connections in each stage: nothing received yet, in handshake, and awaiting
   * admission. Each stage must have room for all the connections that the previous stage lets through.
   */
  arriving: 384,
} as const
