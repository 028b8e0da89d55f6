// Restarts, rollbacks and undeploys reach an app's hosts the way its deploys do, offline devices included.
import type { AppView, Manifest } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { assertCanExport, cannotExport, type ExportOptions, fetchForExport } from '../../rollouts/export.ts'
import type { PlanScope, RolloutStartOptions } from '../../rollouts/start.ts'
import type { Signer } from '../../trust/signer.ts'
import { areDevices, isOffline } from '../deploy/devices.ts'
import { exportRefusal, exportRelease, optionsForExport } from '../deploy/export.ts'
import { type Host, warn } from '../deploy/preflight.ts'
import { digestOf } from '../deploy/release.ts'
import { optionsOfLastDeploy } from '../deploy/roll-out.ts'
import { requireCurrentDaemon } from '../legacy/old-daemon.ts'

export interface AppCommand {
  readonly app: AppView
  readonly signer: Signer
  readonly flags: ExportOptions
}

/** Whether the command's plan lets each host update by itself, as the app's last deploy did. */
export const isLocal = ({ app, signer: { authority, key }, flags }: AppCommand): boolean =>
  app.pace?.coordination === 'local' &&
  flags.maxUnavailable === undefined &&
  authority.policy.operators.includes(key.publicKey)

/** Throws if `--export` was given and cannot work. */
export async function checkExport(context: Context, { app, signer, flags }: AppCommand): Promise<void> {
  if (flags.export === undefined) return
  await requireCurrentDaemon(context, '--export')
  await assertCanExport(context, signer, flags.export, flags)
  if (app.placement !== undefined)
    throw cannotExport(flags.export, `${app.app} has a placement, but replicas cannot be assigned to offline devices`)
}

/**
 * Calls `start` with the options for the command's plan, and then writes the bundle for `--export`. `hosts` are the
 * hosts that the command is for. Returns the exit code.
 */
export async function carryOut(
  context: Context,
  command: AppCommand & Pick<PlanScope, 'purpose'> & { readonly manifest: Manifest; readonly hosts: readonly Host[] },
  start: (rolloutOptions: RolloutStartOptions) => Promise<number>,
): Promise<number> {
  const { app, signer, manifest, hosts, purpose } = command
  const { export: output, ...flags } = command.flags
  // Devices that are all offline cannot take turns, so a bundle need not wait for an ordinary rollout.
  const areAllOffline = areDevices(hosts) && app.hosts.every(isOffline)
  const rolloutOptions = optionsOfLastDeploy(app, flags, isLocal(command) || (output !== undefined && areAllOffline))
  if (output === undefined) {
    if (app.pace?.coordination === 'local' && !isLocal(command))
      warn(
        context,
        `${flags.maxUnavailable === undefined ? 'with a deployer key' : 'with --max-unavailable'}, the hosts of ${app.app} take turns, and each must reach the voters`,
      )
    return start(rolloutOptions)
  }
  const asked = { coordination: 'group', ...rolloutOptions } as const
  const refusal = exportRefusal(asked, hosts, false)
  if (refusal !== undefined) throw refusal
  const exported = optionsForExport(asked, hosts)
  await fetchForExport(context, digestOf(manifest))
  const expires = exported.coordination === 'local' ? Date.now() + exported.expires! : undefined
  const code = await start(exported)
  if (code !== 0) return code
  const release = { group: app.group, layer: app.app, manifest, hosts, rolloutOptions: exported, purpose, expires }
  return exportRelease(context, signer, release, output)
}
