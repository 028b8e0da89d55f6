import type { Context } from '../../context.ts'
import { readAuthority } from '../authority.ts'
import { formatPolicyFile } from './file.ts'

/** `policy show --yaml`: prints the policy as an editable file. */
export async function policyShowYaml(context: Context): Promise<undefined> {
  context.print(formatPolicyFile((await readAuthority(context)).policy).trimEnd())
}
