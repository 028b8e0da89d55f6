import { stringify } from 'yaml'
import * as z from 'zod'
import { deployerSchema, type Policy, policyGroupSchema, policySchema } from '../../protocol/index.ts'
import { readYaml } from './yaml-file.ts'

const group = policyGroupSchema.partial({ genesisVoters: true }).strict()
const policyFileSchema = policySchema
  .pick({ operators: true, threshold: true, publishers: true, pushes: true })
  .extend({
    deployers: z.array(deployerSchema.strict()).nullish(),
    groups: z.record(
      z.string(),
      group.nullable().transform(said => said ?? {}),
    ),
  })
  .strict()
/** What operators may change of a policy, as a file has it. */
export type PolicyFile = z.output<typeof policyFileSchema>

/** Throws `bad-input` with file, line and what was expected. */
export const readPolicyFile = (file: string): Promise<PolicyFile> => readYaml(file, policyFileSchema)

/** The policy as a file to change, which `readPolicyFile` reads. First voters are left out: what has begun somewhere is not begun again elsewhere. */
export function formatPolicyFile(policy: Policy): string {
  const { version, operators, threshold, publishers, deployers = [], pushes, groups } = policy
  const budgets = Object.fromEntries(
    Object.entries(groups).map(([name, { maxUnavailable, protected: guarded }]) => [
      name,
      {
        ...(maxUnavailable === undefined ? {} : { maxUnavailable }),
        ...(guarded === true ? { protected: true } : {}),
      },
    ]),
  )
  return [
    `# Policy ${version}. Change what is to be another, then: fleetctl policy apply FILE`,
    '',
    '# Who may give orders: public keys, as "fleetctl key show" prints them.',
    stringify({ operators }),
    '# How many of them have to sign a plan, and the next policy.',
    stringify({ threshold }),
    '# Whose keys endorse images.',
    stringify({ publishers }),
    '# Keys that may deploy some apps to some groups, and nothing else. They can read the secrets that are listed.',
    deployers.length === 0
      ? '# deployers: [{ key: PUBLIC-KEY, apps: [shop], groups: [web], secrets: [DATABASE_URL] }]\n'
      : `# To remove them all, write "deployers: []".\n${stringify({ deployers })}`,
    '# Whose registry (--oci) takes pushes: that of all members, or of publishers alone.',
    stringify({ pushes: pushes ?? 'members' }),
    '# The most of a group that may be down at once, whatever a plan asks: a count or a share, as 25%. "*" is every group that is not named.',
    '# protected: true: no host of it is replaced before "fleetctl node consent" was said for that host.',
    stringify({ groups: budgets }),
  ].join('\n')
}
