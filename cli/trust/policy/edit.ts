import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { FleetError, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { readAuthority } from '../authority.ts'
import { applyPolicy, applyPolicyFile, type PolicyApplyOptions } from './apply.ts'
import { type DeployerFlags, editedDeployers, hasDeployerFlags } from './deployers.ts'
import { formatPolicyFile } from './file.ts'
import { editedStackDeployers } from './stack-deployers.ts'

/** Opens the policy in the user's editor and applies the result. If that fails, the edited file is kept. */
export async function policyEdit(context: Context, options: PolicyApplyOptions & DeployerFlags): Promise<void> {
  const authority = await readAuthority(context)
  if (hasDeployerFlags(options)) {
    const { policy } = authority
    const groups = Object.fromEntries(
      Object.entries(policy.groups).map(([name, { genesisVoters: _, ...group }]) => [name, group]),
    )
    const deployers = editedDeployers(policy, options)
    const stackDeployers = await editedStackDeployers(context, authority, options)
    return applyPolicy(context, authority, { ...policy, groups, deployers, stackDeployers }, options)
  }
  const before = formatPolicyFile(authority.policy)
  const file = join(await mkdtemp(join(tmpdir(), 'fleetctl-')), 'policy.yaml')
  await writeFile(file, before)
  await edit(file, context)
  if ((await readFile(file, 'utf8')) === before) context.show({ changes: [] }, () => 'nothing was changed')
  else
    await applyPolicyFile(context, file, { ...options, after: authority.chain.at(-1)!.id }).catch((error: Error) => {
      const next =
        toFleetError(error).code === 'conflict' ? 'policy edit  # then redo your changes' : `policy apply ${file}`
      context.terminal.stderr.write(`your edits are saved in ${file}; continue with: fleetctl ${next}\n`)
      throw error
    })
  await rm(dirname(file), { recursive: true, force: true })
}

/** Opens a file in the user's editor. Throws `bad-input` if there is no editor or it exits with an error. */
async function edit(file: string, { terminal: { env, stdin, stdout } }: Context): Promise<void> {
  const editor = env.VISUAL || env.EDITOR || (stdin.isTTY && stdout.isTTY ? 'vi' : undefined)
  if (editor === undefined)
    throw new FleetError(
      'bad-input',
      'cannot open an editor without a terminal; save "fleetctl policy show --yaml" to a file, edit it and run "fleetctl policy apply"',
    )
  // Load child_process only here, so that other commands start faster.
  const { spawn } = process.getBuiltinModule('node:child_process')
  // Run through a shell, since $EDITOR may include flags.
  const child = spawn('sh', ['-c', `${editor} "$1"`, 'sh', file], { env, stdio: 'inherit' })
  const [code] = await once(child, 'exit')
  if (code !== 0)
    throw new FleetError(
      'bad-input',
      `the editor (${editor}) exited with status ${code}; nothing was applied, and your edits remain in ${file}`,
    )
}
