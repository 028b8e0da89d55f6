import type { Plan } from '../../../protocol/index.ts'
import { oldDaemon, requireCurrentDaemon } from '../../apps/legacy/old-daemon.ts'
import type { Context } from '../../context.ts'

/** Rejects a release with a pre-deploy command on a 0.2 daemon, whose draft plan would silently omit the command. */
export async function refusePreDeployOnOldDaemon(context: Context, { image, layer }: Plan): Promise<void> {
  if ((await oldDaemon(context)) === undefined) return
  const { release } = (await context.client.call('GET /v1/images/:ref', { params: { ref: image } })).manifest
  if (release?.layer === layer && release.run.preDeploy !== undefined) await requireCurrentDaemon(context, 'preDeploy')
}
