/** Limits on untrusted input. Input over a limit is refused, never truncated. Sizes are bytes, times milliseconds. */
export const LIMITS = {
  /** One frame on a link stream. Bounds what a neighbour can make us buffer. */
  linkFrame: 512 * 1024,
  /** One request or response of an RPC stream. A plan for 4 000 nodes fits. */
  rpcMessage: 1024 * 1024,
  /** One frame on a bulk channel: about 1 MiB of chunks and their framing. */
  channelFrame: 2 * 1024 * 1024,
  /**
   * The lowest rate limit for chunk transfers, in bytes per second. The rate limiter's smallest grant must fit within
   * its 10% tolerance, and the transfer timeouts assume at least this rate.
   */
  lowestRate: 10_000,
  /** One gossiped envelope. */
  gossip: 256 * 1024,
  record: 8 * 1024,
  /** Ids of past and present members that a daemon keeps, so that they can return after their invites expire. */
  roll: 100_000,
  vitals: 16 * 1024,
  suspicion: 1024,
  dismissal: 1024,
  certificate: 4 * 1024,
  invite: 2 * 1024,
  inviteRevocation: 6 * 1024,
  /** Recorded invites, and how long each is kept after it expires. As many again may be revoked or used up. */
  invites: 4096,
  inviteHistory: 30 * 24 * 60 * 60_000,
  /** Recorded hosts of one invite, and of all. Members beyond that are listed from their own certificates. */
  usesPerInvite: 64,
  inviteUses: 8192,
  launch: 1024,
  claim: 1536,
  policy: 64 * 1024,
  /** A plan names its whole roster: about 60 bytes a node. */
  plan: 256 * 1024,
  order: 4 * 1024,
  /** A one-off command with its signatures. */
  runOrder: 32 * 1024,
  /** A ledger's value: its permits, and the state and history of each app. */
  ledgerValue: 240 * 1024,
  /** Apps of one group, and replicas of one app. */
  apps: 256,
  replicas: 256,
  revocation: 2 * 1024,
  /** Names the members of a group, and holds its apps. */
  recovery: 240 * 1024,
  endorsement: 1024,
  auditHead: 1024,
  /** One bundle of evidence. */
  evidence: 256 * 1024,
  /** Stored heads per node's audit log: the newest, the oldest and some in between. */
  auditHeads: 16,
  /** An event with the largest payload and the longest `after`. */
  event: 68 * 1024,
  eventPayload: 64 * 1024,
  /** Characters. */
  eventName: 128,
  /** Causal predecessors listed in an event. Ordering is exact for up to this many concurrent events. */
  eventAfter: 16,
  manifest: 64 * 1024,
  /** Blobs of an image of kind `oci`: about 72 bytes of manifest each. */
  blobs: 512,
  /** One push: two references, four digests and a certificate. */
  push: 8 * 1024,
  /** The newest pushes kept, in total and per node. */
  pushes: 8192,
  pushesOfNode: 4096,
  /** 40 bytes a chunk: about 170 GiB of image. */
  chunkIndex: 128 * 1024 * 1024,
  roster: 4096,
  /** Members in one recovery. Each starts with a permit, and all must fit in the ledger value. */
  recoveredMembers: 400,
  /** Per plan. */
  waves: 32,
  windows: 8,
  zones: 256,
  lineage: 16,
  /** A query's own payload, and one node's response. */
  queryPayload: 64 * 1024,
  queryResponse: 64 * 1024,
  /** A whole query with its filters. */
  query: 128 * 1024,
  queryNodes: 512,
  queryLabels: 64,
  queryTimeout: 10 * 60_000,
  /** Patterns for tags in one query, and characters of one. */
  tagPatterns: 8,
  tagPattern: 256,
  name: 128,
  /** Characters in the reason given for an action. */
  reason: 1024,
  tags: 64,
  tagKey: 64,
  tagValue: 512,
  /** All keys and values of one host. More never fit in its record; a lower limit would refuse what 0.1 ran with. */
  tagBytes: 7.5 * 1024,
  addresses: 16,
  layers: 16,
  /** Slots of one layer, named a to i. */
  slots: 9,
  /** Secrets that one release uses, and bytes of one value. */
  releaseSecrets: 64,
  secretValue: 64 * 1024,
  /** A secret's statement, the extra hosts that it names, and the older versions that it keeps. */
  secret: 24 * 1024,
  secretHosts: 256,
  secretVersions: 96,
  /** Versions and removals of secrets that one host stores, and their bytes. */
  storedSecrets: 4096,
  storedSecretBytes: 16 * 1024 * 1024,
  /** Services that one node offers. */
  services: 16,
  /** Scheduled jobs of one app. */
  jobs: 16,
  /** Host promises per node. */
  promises: 16,
  images: 64,
  /** How many of `images` may be replicas, and how many missing replicas a node's inventory may list. */
  namedCopies: 32,
  lackingCopies: 8,
  /** The highest replica count for one image. */
  copies: 64,
  /** How far ahead of ours a signer's clock may be before its statement is refused. */
  clockSkew: 5 * 60_000,
  /**
   * How long a connection may stay open without presenting a certificate. When a whole fleet dials one small host, its
   * handshakes all finish late together; a shorter timeout would make them restart forever.
   */
  admission: 15_000,
  /**
   * Pending connections in each stage: silent, in handshake, awaiting admission. Each stage must hold what the previous
   * one lets through.
   */
  arriving: 384,
} as const
