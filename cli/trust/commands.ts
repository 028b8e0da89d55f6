import { repeatable } from '../input/values.ts'
import { policyShow } from '../rollouts/status.ts'
import type { Flag, Group } from '../spec.ts'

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
  summary: "Manage the fleet's trusted keys and group budgets",
  commands: [
    {
      usage: 'show',
      summary: 'Show the operators, publishers, deployers and group budgets',
      flags: [{ flags: '--yaml', help: 'print a file to edit and pass to policy apply' }],
      example: 'fleetctl policy show --yaml > policy.yaml',
      load: async () => policyShow,
    },
    {
      usage: 'edit',
      summary: 'Edit the policy in $VISUAL or $EDITOR, then sign and apply it',
      flags: [
        SIGN,
        { flags: '--add-deployer <key>', help: 'let this public key deploy --apps to --groups; opens no editor' },
        { flags: '--apps <names>', help: 'the apps that it may deploy, separated by commas', parse: names },
        { flags: '--groups <names>', help: 'the groups that it may deploy to', parse: names },
        { flags: '--secrets <names>', help: 'the secrets that it may use, and so read (default: none)', parse: names },
        { flags: '--remove-deployer <key>', help: 'remove all grants of this public key; opens no editor' },
      ],
      example: `fleetctl policy edit
    add an operator, replace a key or change a budget; the same as show --yaml followed by apply
  fleetctl policy edit --add-deployer "$(fleetctl key show --key ci.key)" --apps shop --groups web
    a key for a CI pipeline`,
      load: async () => (await import('../signing/index.ts')).policyEdit,
    },
    {
      usage: 'apply <file>',
      summary: 'Sign a policy file and apply it as the next policy',
      flags: [SIGN, { flags: '--dry-run', help: 'show what would change, and change nothing' }],
      example: `fleetctl policy apply policy.yaml
    operators of both the current and the new policy must sign, each up to that policy's threshold`,
      load: async () => (await import('../signing/index.ts')).policyApply,
    },
    {
      usage: 'approve <file>',
      summary: 'Sign a policy that another operator saved with --sign',
      flags: [{ flags: '--dry-run', help: 'show what it changes, and sign nothing' }],
      example: `fleetctl policy approve policy.signed --key ./second.key
    the last required signature applies the policy; until then, pass the file to the next operator`,
      load: async () => (await import('../signing/index.ts')).policyApprove,
    },
  ],
}

export const KEY: Group = {
  name: 'key',
  summary: 'Manage operator, publisher and deployer keys, which no daemon ever sees',
  commands: [
    {
      usage: 'new',
      summary: 'Create a key file',
      example: `fleetctl key new --key ./publisher.key
    the key is encrypted if you set FLEETCTL_PASSPHRASE or type a passphrase`,
      load: async () => (await import('../signing/index.ts')).keyNew,
    },
    {
      usage: 'show',
      summary: 'Print the public key of a key file',
      example: 'fleetctl key show --key ./publisher.key',
      load: async () => (await import('../signing/index.ts')).keyShow,
    },
  ],
}
