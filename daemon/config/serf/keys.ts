/** A key of Serf's configuration file, and the flag of `serf agent` that sets it. */
export interface SerfKey {
  readonly kind: 'text' | 'number' | 'switch' | 'list' | 'tags' | 'object'
  readonly flag?: string
  /** The setting's effect in fleetd, shown in --help. */
  readonly effect?: string
  /** Why fleetd ignores the setting, if it does. The setting is still accepted, and this is printed as a notice. */
  readonly ignored?: string
}

const NO_SHARED_KEY =
  'traffic is always encrypted with per-node keys, and hosts join with an invite instead of a shared key'
const FIXED_SIZE = "fleetd's size limits are fixed, and are higher than Serf's maximums"
const NO_SYSLOG = 'fleetd logs to standard error, which systemd sends to the journal'
const NO_PUSH = "metrics are not pushed; Prometheus can scrape /metrics on fleetd's API"
const RETRIES = 'fleetd retries a join until it succeeds, with its own back-off'
const MDNS = "fleetd's mDNS discovery can only be turned on or off"

export const KEYS = {
  node_name: { kind: 'text', flag: 'node', effect: 'Sets --name' },
  role: { kind: 'text', flag: 'role', effect: 'Sets the tag "role"' },
  tags: { kind: 'tags', flag: 'tag', effect: 'Adds to --tag' },
  tags_file: { kind: 'text', flag: 'tags-file', effect: 'Reads tags from this JSON file, and never writes it' },
  bind: { kind: 'text', flag: 'bind', effect: 'Sets --listen' },
  advertise: { kind: 'text', flag: 'advertise', effect: 'Sets --advertise' },
  interface: { kind: 'text', flag: 'iface', effect: 'Sets --interface' },
  discover: { kind: 'text', flag: 'discover', effect: 'Enables mDNS, which is otherwise off, as in Serf' },
  start_join: { kind: 'list', flag: 'join', effect: 'Adds an address or an invite token to --join' },
  retry_join: { kind: 'list', flag: 'retry-join', effect: 'Adds an address or an invite token to --join' },
  replay_on_join: {
    kind: 'switch',
    flag: 'replay',
    effect: 'Runs event handlers for user events that were fired before this node first joined',
  },
  profile: { kind: 'text', flag: 'profile', effect: 'Sets --profile' },
  event_handlers: { kind: 'list', flag: 'event-handler', effect: 'Adds to --event-handler' },
  log_level: { kind: 'text', flag: 'log-level', effect: 'Sets --log-level' },
  rpc_addr: { kind: 'text', flag: 'rpc-addr', effect: 'Sets --serf-rpc (default: 127.0.0.1:7373)' },
  rpc_auth: { kind: 'text', effect: 'Requires this token from Serf clients' },
  reconnect_timeout: { kind: 'text', effect: 'Sets --reap-after' },
  leave_on_terminate: { kind: 'switch', effect: 'Makes SIGTERM leave the fleet' },
  skip_leave_on_interrupt: { kind: 'switch', effect: 'Makes SIGINT stop without leaving' },

  encrypt_key: { kind: 'text', flag: 'encrypt', ignored: NO_SHARED_KEY },
  keyring_file: { kind: 'text', flag: 'keyring-file', ignored: NO_SHARED_KEY },
  protocol: { kind: 'number', flag: 'protocol', ignored: "fleetd does not speak Serf's gossip protocol" },
  snapshot_path: {
    kind: 'text',
    flag: 'snapshot',
    ignored: 'fleetd always saves peers and events in --data-dir, so it needs no snapshot file',
  },
  rejoin_after_leave: { kind: 'switch', flag: 'rejoin', ignored: 'a daemon always rejoins its fleet when it starts' },
  retry_interval: { kind: 'text', flag: 'retry-interval', ignored: RETRIES },
  retry_max_attempts: { kind: 'number', flag: 'retry-max', ignored: RETRIES },
  reconnect_interval: { kind: 'text', ignored: 'fleetd redials failed members on its own schedule' },
  tombstone_timeout: {
    kind: 'text',
    ignored: 'fleetd uses the same timeout to remove left and failed members; set reconnect_timeout or --reap-after',
  },
  broadcast_timeout: { kind: 'text', flag: 'broadcast-timeout', ignored: 'fleetd has no broadcast queue to wait for' },
  enable_compression: { kind: 'switch', flag: 'disable-compression', ignored: 'compression is not configurable' },
  disable_coordinates: { kind: 'switch', ignored: 'network coordinates are always on' },
  disable_name_resolution: {
    kind: 'switch',
    ignored: 'nodes are identified by their keys, so a duplicate name never shuts a node down',
  },
  query_size_limit: { kind: 'number', ignored: FIXED_SIZE },
  query_response_size_limit: { kind: 'number', ignored: FIXED_SIZE },
  user_event_size_limit: { kind: 'number', ignored: FIXED_SIZE },
  enable_syslog: { kind: 'switch', flag: 'syslog', ignored: NO_SYSLOG },
  syslog_facility: { kind: 'text', ignored: NO_SYSLOG },
  statsd_addr: { kind: 'text', ignored: NO_PUSH },
  statsite_addr: { kind: 'text', ignored: NO_PUSH },
  mdns: { kind: 'object', ignored: MDNS },
  'mdns.interface': { kind: 'text', flag: 'mdns-iface', ignored: MDNS },
  'mdns.disable_ipv4': { kind: 'switch', flag: 'mdns-disable-ipv4', ignored: MDNS },
  'mdns.disable_ipv6': { kind: 'switch', flag: 'mdns-disable-ipv6', ignored: MDNS },
} as const satisfies Record<string, SerfKey>

export type KeyName = keyof typeof KEYS
export const ALL_KEYS = Object.entries(KEYS) as readonly (readonly [KeyName, SerfKey])[]

/** One value from a file or a flag. Each item of a list, and each tag, is a setting of its own. */
export interface Setting {
  readonly key: KeyName
  readonly value: string | number | boolean
  /** The key of a tag. */
  readonly tag?: string
  /** Where the setting came from, for messages: `serf.json:3: bind` or `-bind`. */
  readonly where: string
}

/** Collects one-line messages. A problem prevents the daemon from starting, and a notice does not. */
export interface Report {
  readonly problems: string[]
  readonly notices: string[]
}

/** Quotes a user's text for a message. */
export const quoted = (text: string): string => JSON.stringify(text.slice(0, 80))
