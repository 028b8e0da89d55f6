import { cursor, duration, oneOf, pair, positive, reason, repeatable } from '../input/values.ts'
import type { Flag, Group, Spec } from '../spec.ts'
import { auditExport, auditList, auditVerify, why } from './audit/log.ts'

const SIGN: Flag = {
  flags: '--sign <file>',
  help: 'save the signed policy for other operators to approve, instead of applying it',
}

/** Parses names separated by commas or spaces. The flag may be repeated. */
const names = repeatable((text: string, before: readonly string[] = []): string[] => [
  ...new Set([...before, ...text.split(/[\s,]+/).filter(name => name !== '')]),
])

export const POLICY: Group = {
  name: 'policy',
  summary: "Manage the fleet's trusted keys and disruption budgets",
  commands: [
    {
      usage: 'show',
      summary: 'Show the operators, publishers, deployers and group budgets',
      flags: [
        { flags: '--yaml', help: 'print the policy as YAML, which you can edit and pass to "fleetctl policy apply"' },
      ],
      example: 'fleetctl policy show --yaml > policy.yaml',
      load: async () => (await import('./index.ts')).policyShow,
    },
    {
      usage: 'edit',
      summary: 'Edit the policy in $VISUAL or $EDITOR, then sign and apply it',
      flags: [
        SIGN,
        {
          flags: '--add-deployer <key>',
          help: 'let this public key deploy the apps in --apps or --stacks to the groups in --groups, without opening an editor',
        },
        {
          flags: '--apps <names>',
          help: 'the apps that the new deployer may deploy, separated by commas',
          parse: names,
        },
        {
          flags: '--stacks <names>',
          help: 'the stacks whose present and future apps the new deployer may deploy, and whose secrets it may use and set',
          parse: names,
        },
        { flags: '--groups <names>', help: 'the groups that the new deployer may deploy to', parse: names },
        {
          flags: '--secrets <names>',
          help: 'the secrets that the deployer may use in its apps; this also lets it read their values (default: none)',
          parse: names,
        },
        {
          flags: '--users <names>',
          help: 'the values of run.user that the deployer may choose; it can read all that these users can (default: none)',
          parse: names,
        },
        {
          flags: '--allow-host <node>',
          help: "let the deployer give its stack's secrets to a host that was invited without --group (repeatable)",
          parse: names,
        },
        {
          flags: '--except <names>',
          help: "keep these apps from the deployers of stacks that they are named after, such as shop-admin or 'shop-eu-*'",
          parse: names,
        },
        {
          flags: '--remove-deployer <key>',
          help: 'revoke all deploy permissions of this public key, without opening an editor',
        },
      ],
      example: `fleetctl policy edit
    add an operator, replace a key or change a budget; the same as show --yaml followed by apply
  fleetctl policy edit --add-deployer "$(fleetctl key show --key ci.key)" --apps shop --groups web
    a key for a CI pipeline
  fleetctl policy edit --add-deployer "$(fleetctl key show --key ci.key)" --stacks shop --groups web
    a key for a Compose project`,
      load: async () => (await import('./index.ts')).policyEdit,
    },
    {
      usage: 'apply <file>',
      summary: 'Sign a policy file and apply it as the next policy',
      flags: [SIGN, { flags: '--dry-run', help: 'show what would change, and change nothing' }],
      example: `fleetctl policy apply policy.yaml
    the signatures must meet the operator threshold of both the current and the new policy`,
      load: async () => (await import('./index.ts')).applyPolicyFile,
    },
    {
      usage: 'approve <file>',
      summary: 'Sign a policy that another operator saved with --sign',
      flags: [{ flags: '--dry-run', help: 'show the policy changes without signing them' }],
      example: `fleetctl policy approve policy.signed --key ./second.key
    applies the policy if it now has enough signatures; otherwise, pass the file to the next operator`,
      load: async () => (await import('./index.ts')).policyApprove,
    },
  ],
}

export const KEY: Group = {
  name: 'key',
  summary: 'Manage operator, publisher and deployer keys on this machine',
  commands: [
    {
      usage: 'new',
      summary: 'Create a key file',
      example: `fleetctl key new --key ./publisher.key
    the key is encrypted if you set FLEETCTL_PASSPHRASE or type a passphrase`,
      load: async () => (await import('./index.ts')).keyNew,
    },
    {
      usage: 'show',
      summary: 'Print the public key of a key file',
      example: 'fleetctl key show --key ./publisher.key',
      load: async () => (await import('./index.ts')).keyShow,
    },
  ],
}

const CLASSES = oneOf('cloud', 'physical', 'intermittent')

export const TRUST: readonly Spec[] = [
  {
    usage: 'init',
    summary: 'Create a fleet with this daemon as its first member',
    example: `fleetctl init
    creates the operator key if there is none, and signs the fleet's first policy`,
    load: async () => (await import('./index.ts')).init,
  },
  {
    usage: 'invite',
    summary: 'Print a token that lets a new host join (see also: invites)',
    flags: [
      { flags: '--ttl <time>', help: 'how long the token is valid (default: 24h)', parse: duration },
      { flags: '--once', help: 'admit one host only' },
      {
        flags: '--class <class>',
        help: 'admit only hosts of this class: cloud, physical or intermittent',
        parse: CLASSES,
      },
      { flags: '--group <group>', help: 'admit hosts only to this group' },
      { flags: '--zone <zone>', help: 'admit hosts only to this zone' },
      { flags: '--tag <key=value>', help: 'give the new host this tag (repeatable)', parse: pair },
    ],
    example: `fleetctl invite --ttl 1h --group web
    then, on the new host: fleetd --join TOKEN`,
    load: async () => (await import('./index.ts')).invite,
  },
  {
    usage: 'revoke <node>',
    summary: 'Remove a node from the fleet permanently',
    flags: [{ flags: '--reason <text>', help: 'the reason, visible to all members', parse: reason, required: true }],
    example: `fleetctl revoke gamma --reason "laptop was stolen"
    NODE is a name, an id or an id prefix; this cannot be undone, and the host can only join as a new node`,
    load: async () => (await import('./index.ts')).revoke,
  },
  {
    usage: 'why <node>',
    summary: 'Explain how a node got its images and why any are tainted',
    example: `fleetctl why beta
    ... because permit 7 of group web (replace) - entry 41
    ... because plan 3 updates layer app of 5 nodes to shop:v2: new prices (by 1f0c...) - entry 38`,
    load: async () => why,
  },
]

export const INVITES: Group = {
  name: 'invites',
  summary: 'List and revoke invites',
  commands: [
    {
      usage: 'list',
      summary: 'List invites, with their state and the hosts that used them',
      example: `fleetctl invites list
    only an invite whose state is "open" admits new hosts`,
      load: async () => (await import('./invites/list.ts')).list,
    },
    {
      usage: 'revoke <invite>',
      summary: 'Stop an invite from admitting new hosts. Hosts that already joined remain members',
      flags: [{ flags: '--reason <text>', help: 'the reason, visible to all members', parse: reason }],
      example: `fleetctl invites revoke 3f9a1c0b77de --reason "pasted into a ticket"
    INVITE is an id, an id prefix or the token itself; this cannot be undone`,
      load: async () => (await import('./index.ts')).inviteRevoke,
    },
  ],
}

export const AUDIT: Group = {
  name: 'audit',
  summary: 'Read and verify the tamper-evident audit logs of nodes',
  commands: [
    {
      usage: 'list [node]',
      summary: "List the newest entries of a node's audit log (default: this node)",
      flags: [
        {
          flags: '--since <entry>',
          help: 'list only the entries after this entry number, oldest first',
          parse: cursor,
        },
        { flags: '--limit <n>', help: 'the maximum number of entries (default: 50)', parse: positive },
        { flags: '--kind <kind>', help: 'only this kind: plan-refused, permit-taken, taint, ...' },
      ],
      example: `fleetctl audit list beta --kind plan-refused
    the plans that beta refused, each with its reason`,
      load: async () => auditList,
    },
    {
      usage: 'verify [node]',
      summary: 'Check that audit logs have not been altered (default: all members)',
      flags: [{ flags: '--file <file>', help: 'check an exported log instead; needs no daemon' }],
      example: `fleetctl audit verify
    exits with 1 and names the node and entry if a log was changed, lacks entries or contradicts its signed checkpoints`,
      load: async () => auditVerify,
    },
    {
      usage: 'export [node]',
      summary: "Print a node's raw audit log, with a hash and a JSON object on each line",
      example: `fleetctl audit export beta > beta.audit
    fleetctl audit verify --file beta.audit`,
      load: async () => auditExport,
    },
  ],
}
