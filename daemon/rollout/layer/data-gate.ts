import { type Digest, FleetError } from '../../../protocol/index.ts'
import { appState, installRefusal, rolloutFor } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Driver, ProgramHost } from '../../host/drivers/index.ts'
import type { EffectiveLedger } from '../../ledger/index.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'

/** Throws `refused` if switching to the image would start the layer's program without its data (D1). */
export type DataGate = (image: Digest, ledger: EffectiveLedger) => Promise<void>

export const createDataGate =
  (
    { network: { self }, directory }: Pick<NodeContext, 'network' | 'directory'>,
    layer: string,
    driver: Pick<Driver, 'data' | 'current' | 'settings'>,
    { manifestOf, dataOwners }: Pick<ProgramHost, 'manifestOf' | 'dataOwners'>,
  ): DataGate =>
  async (image, { value, plans }) => {
    if (driver.data === undefined || manifestOf(image)?.release?.undeploy !== undefined) return
    const app = appState(value, layer, plans)
    const plan = rolloutFor(app, plans, self)
    const loss = await driver.data.loss()
    if (plan?.allowDataLoss === true) return loss === undefined ? undefined : driver.data.forget()
    if (loss !== undefined) throw new FleetError('refused', loss)
    const { fromRelease, undeployed } = driver.settings()
    if (!fromRelease || dataOwners === undefined || (driver.current().digest !== undefined && !undeployed)) return
    const [conflict, local] = [await dataOwners.conflict(layer), await dataOwners.inspect(layer)]
    await compileSelectors([app, app.undeployedFrom, plan].map(each => each?.placement?.tags ?? []))
    const refusal = conflict ?? installRefusal({ value, plans, members: directory.all(), labelsOf }, app, self, local)
    if (refusal !== undefined) throw new FleetError('refused', refusal)
  }
