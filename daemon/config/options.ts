/** A command-line flag. Each flag has a matching config key and variable: `--data-dir`, `dataDir`, FLEETD_DATA_DIR. */
export interface Option {
  readonly key: string
  readonly flags: string
  readonly help: string
  /**
   * How the value is parsed. `list`, `lines` and `tags` (key=value) flags are repeatable. In an environment variable,
   * `lines` values are separated by newlines, and `list` and `tags` values by commas.
   */
  readonly kind: 'text' | 'number' | 'list' | 'lines' | 'switch' | 'tags'
}

/** The flags, grouped by their heading in --help. */
const FLAGS: Readonly<Record<string, Readonly<Record<string, Pick<Option, 'kind' | 'help'>>>>> = {
  'This node': {
    '--data-dir <dir>': {
      kind: 'text',
      help: 'Store all state in this directory; only one daemon can use it at a time (default: /var/lib/fleetd as root, else ~/.local/share/fleetd)',
    },
    '--name <name>': { kind: 'text', help: 'Set the name of this node (default: the host name)' },
    '--class <class>': {
      kind: 'text',
      help: 'Set the node class: cloud, physical, or intermittent for hosts that are often offline (default: cloud)',
    },
    '--metered': {
      kind: 'switch',
      help: 'Keep idle traffic to a minimum, for an intermittent host on a mobile or satellite link; the fleet then takes longer to notice that it is offline',
    },
    '--zone <zone>': {
      kind: 'text',
      help: "Set this node's zone: a location such as a rack, site or ship, whose hosts may fail together and exchange data cheaply (default: default)",
    },
    '--group <group>': {
      kind: 'text',
      help: 'Set the group that this node belongs to; apps are deployed per group (default: default)',
    },
    '--tag <k=v>': { kind: 'tags', help: 'Add a tag to this node (repeatable)' },
    '--stateful': {
      kind: 'switch',
      help: "Declare that this host's disks hold data that must not be lost; forbids the instance driver",
    },
    '--releases': {
      kind: 'switch',
      help: 'Run the releases that "fleetctl deploy" sends to the group (default: on, or off if the data directory is from a fleetd too old to run releases)',
    },
    '--no-releases': {
      kind: 'switch',
      help: "Refuse deployed releases, and run only the layers defined in this host's configuration",
    },
    '--agent-layer': {
      kind: 'switch',
      help: 'Let "fleetctl upgrade" replace this daemon, if fleetd-launcher started it (default)',
    },
    '--no-agent-layer': {
      kind: 'switch',
      help: 'Do not let "fleetctl upgrade" replace this daemon, unless a configured layer has "driver: agent"',
    },
    '--release-users <user>': {
      kind: 'list',
      help: 'Allow releases to run as this user; "root" also lets containers mount host paths (repeatable; default: any unprivileged user)',
    },
  },
  Fleet: {
    '--init': { kind: 'switch', help: 'Create a new fleet, unless this node is already in one' },
    '--operator-key <file>': {
      kind: 'text',
      help: 'With --init: use this operator key file, creating it if it is missing (default: ~/.config/fleetctl/operator.key)',
    },
    '--join <token|host:port>': {
      kind: 'list',
      help: "Join a fleet: give an invite token on the first start, or a member's address later; retried until it succeeds (repeatable)",
    },
    '--replaces <token>': {
      kind: 'text',
      help: "Start as the replacement for another host; give the token that the instance driver's launch command received in FLEET_REPLACES",
    },
    '--mdns': { kind: 'switch', help: 'Discover members of the same fleet on the LAN with mDNS (default)' },
    '--no-mdns': { kind: 'switch', help: 'Disable mDNS discovery' },
    '--reap-after <time>': {
      kind: 'text',
      help: 'Keep failed and left members in the member list for this long; a failed member counts against the disruption budgets of its apps while it is listed (default: 24h)',
    },
  },
  Network: {
    '--listen <host:port>': {
      kind: 'list',
      help: 'Listen for peers on this address; port 0 picks a free port (repeatable; default: 0.0.0.0:7946 and [::]:7946)',
    },
    '--advertise <host:port>': {
      kind: 'list',
      help: 'Advertise this address to peers, if it differs from the listen address (repeatable)',
    },
    '--interface <name>': {
      kind: 'list',
      help: 'Advertise only the addresses of this network interface (repeatable; default: all interfaces except container bridges, starting with the one that has the default route)',
    },
    '--lan-only': { kind: 'switch', help: 'Dial, accept and advertise only private and link-local addresses' },
    '--relay': {
      kind: 'switch',
      help: 'Use and provide relays for members behind NAT (default; always off with --lan-only)',
    },
    '--no-relay': { kind: 'switch', help: 'Disable relays' },
    '--profile <profile>': { kind: 'text', help: 'Set the timing profile: lan, wan or local (default: lan)' },
    '--voter-timeout <time>': {
      kind: 'text',
      help: 'Replace a failed ledger voter after this time, or after a quarter of this time if one more failure would lose the quorum (default: 2m)',
    },
  },
  'Event handlers': {
    '--event-handler <spec>': {
      kind: 'lines',
      help: 'Run a script with /bin/sh on matching events. The spec is [TYPE[,TYPE][:NAME]=]SCRIPT, where TYPE is member-join, member-leave, member-failed, member-update, member-reap, user, query or * (repeatable)',
    },
    '--handler-timeout <time>': {
      kind: 'text',
      help: 'Kill a handler script and its child processes after this time (default: 60s)',
    },
    '--handler-concurrency <n>': {
      kind: 'number',
      help: 'Run at most this many handler scripts at once; a single handler never runs concurrently with itself (default: 8)',
    },
  },
  Images: {
    '--quota <size>': {
      kind: 'text',
      help: 'Limit the image store to a size (10GiB) or a percentage of the disk; unused images are removed first (default: 20%)',
    },
    '--min-free <size>': {
      kind: 'text',
      help: 'Keep this much disk space free, as a size (1GiB) or a percentage (default: 3%)',
    },
  },
  'Image transfer': {
    '--upload-limit <rate>': {
      kind: 'text',
      help: 'Limit image uploads to this many bytes per second, such as 4MiB (default: no limit)',
    },
    '--download-limit <rate>': {
      kind: 'text',
      help: 'Limit image downloads to this many bytes per second (default: no limit)',
    },
    '--zone-upload-limit <zone=rate>': {
      kind: 'tags',
      help: 'Limit image uploads to the given zone, in bytes per second; --upload-limit still applies (repeatable)',
    },
    '--zone-download-limit <zone=rate>': {
      kind: 'tags',
      help: 'Limit image downloads from one zone, in bytes per second (repeatable)',
    },
    '--zone-budget <size/time>': {
      kind: 'text',
      help: 'Limit total image traffic to and from other zones per period, such as 500MiB/24h, for metered links (default: no limit)',
    },
  },
  'Servers and logging': {
    '--api <addr>': {
      kind: 'list',
      help: 'Serve the API that fleetctl uses on unix:PATH or HOST:PORT; a non-loopback address requires --api-token-file or --metrics-token-file (repeatable; default: unix:DATA_DIR/fleetd.sock)',
    },
    '--api-token-file <file>': {
      kind: 'text',
      help: 'Require the token in this file (mode 0600) on every --api HOST:PORT address, and serve those over TLS, even on loopback',
    },
    '--metrics-token-file <file>': {
      kind: 'text',
      help: 'Like --api-token-file, but the token in this file opens only GET /metrics',
    },
    '--api-cert-file <file>': {
      kind: 'text',
      help: 'Use this PEM certificate, followed by its chain, for the API (default: DATA_DIR/api-cert.pem, generated on the first start)',
    },
    '--api-key-file <file>': { kind: 'text', help: 'Use this PEM private key with --api-cert-file' },
    '--web <host:port>': {
      kind: 'text',
      help: 'Serve the web page on this loopback address, or "off" (default: 127.0.0.1:7980 if it is free)',
    },
    '--web-access <who>': {
      kind: 'text',
      help: 'Choose who can see app output, run settings, events and audit logs on the web page: "owner" for root and the daemon\'s user, or "all" for every local user and app (default: owner)',
    },
    '--serf-rpc <host:port>': {
      kind: 'text',
      help: "Serve Serf's RPC protocol, for the serf CLI and other Serf clients (default: off; Serf uses 127.0.0.1:7373)",
    },
    '--serf-rpc-auth-file <file>': {
      kind: 'text',
      help: 'Require the token in this file (mode 0600) from Serf clients (-rpc-auth); mandatory on a non-loopback address',
    },
    '--dns <host:port>': {
      kind: 'text',
      help: 'Serve DNS for NAME.node.fleet and NAME.service[.GROUP].fleet over UDP and TCP (default: off; typically 127.0.0.1:8600)',
    },
    '--oci <host:port>': {
      kind: 'text',
      help: 'Serve an OCI registry on loopback, for podman, containerd or skopeo (default: off; typically 127.0.0.1:5000)',
    },
    '--oci-keep <n>': {
      kind: 'number',
      help: 'Keep this many untagged images in each registry repository, and delete older ones that are not in use (default: all)',
    },
    '--fleetlock <host:port>': {
      kind: 'text',
      help: 'Serve FleetLock on loopback, for reboot managers such as Zincati (default: off; typically 127.0.0.1:3333)',
    },
    '--log-level <level>': {
      kind: 'text',
      help: 'Set the log level: trace, debug, info, warn or error (default: info)',
    },
    '--log-format <format>': {
      kind: 'text',
      help: 'Set the log format: json or pretty (default: pretty on a terminal, else json)',
    },
  },
}

/** The setting of a flag: `--data-dir <dir>` becomes `dataDir`, and `--no-releases` becomes `releases`. */
const keyOf = (flags: string): string =>
  flags.replace(/^--(no-)?| .*/g, '').replace(/-(.)/g, (_, letter: string) => letter.toUpperCase())

export const OPTIONS: Readonly<Record<string, readonly Option[]>> = Object.fromEntries(
  Object.entries(FLAGS).map(([heading, group]) => [
    heading,
    Object.entries(group).map(([flags, option]) => ({ key: keyOf(flags), flags, ...option })),
  ]),
)

export const ALL_OPTIONS: readonly Option[] = Object.values(OPTIONS).flat()

/** The flag for a setting: `dataDir` becomes `--data-dir`. */
export const flagOf = (key: string): string => `--${key.replace(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)}`

/** The environment variable for a setting: `dataDir` becomes `FLEETD_DATA_DIR`. */
export const variableOf = (key: string): string =>
  `FLEETD_${key.replace(/[A-Z]/g, letter => `_${letter}`).toUpperCase()}`
