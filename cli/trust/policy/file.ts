import { stringify } from 'yaml'
import * as z from 'zod'
import {
  deployerSchema,
  MIN_RECLAIM_AFTER_MS,
  type Policy,
  policyGroupSchema,
  policySchema,
  settings,
  stackDeployerSchema,
} from '../../../protocol/index.ts'
import { formatDuration } from '../../../protocol/input/duration.ts'
import type { Context } from '../../context.ts'
import { readYaml } from '../../input/yaml-file.ts'
import { readAuthority } from '../authority.ts'
import { unknownSettings } from './unknown-fields.ts'

const group = policyGroupSchema
  .partial({ genesisVoters: true })
  .extend({ reclaimAfter: settings.longDuration(MIN_RECLAIM_AFTER_MS).optional() })
  .strict()
const policyFileSchema = policySchema
  .pick({ operators: true, threshold: true, publishers: true, pushes: true, signedOrders: true })
  .extend({
    deployers: z.array(deployerSchema.strict()).nullish(),
    stackDeployers: z.array(stackDeployerSchema.strict()).nullish(),
    groups: z.record(
      z.string(),
      group.nullable().transform(given => given ?? {}),
    ),
  })
  .strict()
/** The editable part of a policy. */
export type PolicyFile = z.output<typeof policyFileSchema>

/** Reads and validates a policy file. Throws `bad-input` with the file, line and expected value. */
export const readPolicyFile = (context: Context, file: string): Promise<PolicyFile> =>
  readYaml(context, file, policyFileSchema)

/** Formats a policy as an editable file for `readPolicyFile`. Omits the initial voters, which cannot be changed. */
export function formatPolicyFile(policy: Policy): string {
  const {
    version,
    operators,
    threshold,
    publishers,
    deployers = [],
    stackDeployers = [],
    pushes,
    signedOrders,
    groups,
  } = policy
  const budgets = Object.fromEntries(
    Object.entries(groups).map(([name, { maxUnavailable, protected: guarded, reclaimAfter }]) => [
      name,
      {
        ...(maxUnavailable === undefined ? {} : { maxUnavailable }),
        ...(guarded === true ? { protected: true } : {}),
        ...(reclaimAfter === undefined ? {} : { reclaimAfter: formatDuration(reclaimAfter) }),
      },
    ]),
  )
  const unknown = unknownSettings(policy).map(setting => `#   ${setting}`)
  return [
    `# Policy ${version}. Edit this file, then run: fleetctl policy apply FILE`,
    '',
    '# The operators: public keys, as "fleetctl key show" prints them.',
    stringify({ operators }),
    '# How many operators must sign a rollout plan or a policy change.',
    stringify({ threshold }),
    '# The keys that may sign images.',
    stringify({ publishers }),
    '# Keys that may only deploy the listed apps to the listed groups. They can read the listed secrets.',
    deployers.length === 0
      ? '# deployers: [{ key: PUBLIC-KEY, apps: [shop], groups: [web], secrets: [DATABASE_URL] }]\n'
      : `# To remove them all, write "deployers: []".\n${stringify({ deployers: deployers.map(({ key, apps, groups, secrets, users }) => ({ key, apps, groups, secrets, users })) })}`,
    '# Keys that may deploy every app of a stack, and use and set its secrets. "except" lists other apps with the stack\'s prefix.',
    stackDeployers.length === 0
      ? '# stackDeployers: [{ key: PUBLIC-KEY, stack: shop, groups: [web] }]\n'
      : `# To remove them all, write "stackDeployers: []".\n${stringify({ stackDeployers: stackDeployers.map(({ key, stack, groups, except, secrets, users, hosts }) => ({ key, stack, groups, except, secrets, users, hosts })) })}`,
    '# Which hosts accept pushes to their built-in registry (fleetd --oci): all members, or only publishers.',
    stringify({ pushes: pushes ?? 'members' }),
    '# With signedOrders: true, commands such as abort and undo must be signed. Upgrade all fleetd 0.1 hosts first.',
    signedOrders === true ? stringify({ signedOrders }) : '# signedOrders: true\n',
    '# How many hosts of a group may be down at once, in any rollout: a number or a percentage such as 25%. "*" covers all other groups.',
    '# With protected: true, a rollout updates a host only after you run "fleetctl node consent" for that host.',
    '# With reclaimAfter: 10m, a host that stays failed that long loses its permits and stops counting against this limit.',
    stringify({ groups: budgets }),
    ...(unknown.length === 0
      ? []
      : [
          '# These settings are from a newer fleetd version, and are kept. Upgrade fleetctl to change them.',
          ...unknown,
          '',
        ]),
  ].join('\n')
}

/** `policy show --yaml`: prints the policy as an editable file. */
export async function policyShowYaml(context: Context): Promise<void> {
  context.print(formatPolicyFile((await readAuthority(context)).policy).trimEnd())
}
