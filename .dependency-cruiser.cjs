// The dependency rule of the design: protocol <- membership, rollout <- daemon, and protocol <- cli.
const arrow = (from, allowed) => ({
  name: `${from}-may-import-only-${allowed.join('-') || 'itself'}`,
  comment: `${from}/ may import ${allowed.join(', ') || 'nothing of ours'}; see docs/internals/architecture.md`,
  severity: 'error',
  from: { path: `^${from}/` },
  to: { path: '^(protocol|membership|rollout|daemon|cli|test|bench)/', pathNot: `^(${[from, ...allowed].join('|')})/` },
})

// A folder's index.ts is its public surface. Tests reach further in: they examine parts.
const surface = folder => ({
  name: `${folder}-only-through-its-index`,
  comment: `nothing outside ${folder}/ imports past ${folder}/index.ts`,
  severity: 'error',
  from: { path: '^(protocol|membership|rollout|daemon|cli)/', pathNot: `^${folder}/` },
  to: { path: `^${folder}/`, pathNot: `^${folder}/index\\.ts$` },
})

// Lowest first. Each folder of daemon/ imports only those before it.
const DAEMON = [
  'base',
  'network',
  'cluster',
  'images',
  'host',
  'ledger',
  'data',
  'rollout',
  'alerts',
  'config',
  'api',
  'app',
]
const daemonOrder = DAEMON.map((folder, at) => ({
  name: `daemon-${folder}-imports-only-lower-folders`,
  severity: 'error',
  from: { path: `^daemon/${folder}/` },
  to: { path: '^daemon/', pathNot: `^daemon/(${DAEMON.slice(0, at + 1).join('|')})/` },
}))

// The ledger's two formats; see rollout/ledger/single-rollout/value.ts.
const ledger = paths => `^rollout/ledger/(${paths.join('|')})`
const FROZEN = ['rules/', 'single-rollout/(?!convert)', 'state/(bits|roster|roster-id)']
const ledgerFormats = [
  {
    name: 'frozen-ledger-rules-call-no-live-rule',
    comment: 'every release must compute the same single-rollout values; put a new or changed rule in apps/',
    severity: 'error',
    from: { path: ledger(FROZEN) },
    to: { path: '^rollout/', pathNot: ledger([...FROZEN, 'state/(state|value)\\.ts']) },
  },
  {
    name: 'single-rollout-only-through-formats',
    comment:
      'ask formatOf or capabilitiesOfLedger in rollout/ledger/formats.ts; only local ledgers have a fixed format',
    severity: 'error',
    from: { path: '^rollout/', pathNot: ledger(['single-rollout/', 'formats\\.ts', 'local/ledger\\.ts']) },
    to: { path: ledger(['single-rollout/(?!value)']) },
  },
  {
    name: 'no-reducer-in-legacy',
    comment: 'legacy/ only adapts messages and files of fleetd 0.1 and 0.2, so no reducer may depend on it',
    severity: 'error',
    from: { path: ledger(['apps/', 'reducer/', 'state/', 'single-rollout/', 'formats\\.ts']) },
    to: { path: ledger(['legacy/']) },
  },
]

module.exports = {
  forbidden: [
    arrow('protocol', []),
    arrow('membership', ['protocol']),
    arrow('rollout', ['protocol']),
    arrow('daemon', ['protocol', 'membership', 'rollout']),
    arrow('cli', ['protocol']),
    ...daemonOrder,
    ...ledgerFormats,
    surface('membership'),
    surface('rollout'),
    surface('protocol/tree'),
    {
      name: 'decisions-hold-no-io',
      comment:
        'protocol/, membership/ and the machines of rollout/ take (now, input) and return effects: no clock, socket or file; what only computes is let in',
      severity: 'error',
      from: {
        path: '^(protocol|membership|rollout/(alerts|audit|data|duties|host|ledger|placement|replacement|swarm))/',
        // They read directories and match patterns, for fleetctl and the daemon alike.
        pathNot: '^protocol/(tree|patterns)/',
      },
      to: { dependencyTypes: ['core'], pathNot: '^(node:)?(crypto|assert|util|buffer|zlib)$' },
    },
    {
      name: 'one-folder-knows-libp2p',
      comment: 'only daemon/network speaks to libp2p; everything else sees the Network interface',
      severity: 'error',
      from: { path: '^(protocol|membership|rollout|daemon|cli)/', pathNot: '^daemon/network/' },
      to: { path: 'node_modules/(libp2p|@libp2p|@chainsafe)/' },
    },
    {
      name: 'cli-starts-fast',
      comment: 'fleetctl loads no libp2p, no level and no server',
      severity: 'error',
      from: { path: '^cli/' },
      to: { path: 'node_modules/(libp2p|@libp2p|@chainsafe|level|classic-level|fastify)/' },
    },
    {
      name: 'no-circular',
      severity: 'error',
      from: {},
      to: { circular: true },
    },
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    tsConfig: { fileName: 'tsconfig.json' },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'require', 'node', 'default', 'types'],
    },
  },
}
