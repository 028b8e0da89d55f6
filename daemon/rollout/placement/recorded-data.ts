import { setTimeout as sleep } from 'node:timers/promises'
import { capabilitiesOfVoters, FleetError, isReachable, type Plan, UNDEPLOY_VERSIONS } from '../../../protocol/index.ts'
import { appState, capabilitiesOfLedger, dataOf, type LedgerValue } from '../../../rollout/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Ledger } from '../../ledger/index.ts'
import { compileSelectors, labelsOf } from '../host-labels.ts'

const TIMEOUT_MS = 15_000
const POLL_MS = 100

/**
 * Holds an undeploy back until the voters have recorded the data that hosts report (D1). Hosts stop reporting the data
 * of an undeployed app, so nothing else would remember it. Throws `unavailable` if that takes too long.
 */
export async function untilDataIsRecorded(
  { directory }: Pick<NodeContext, 'directory'>,
  ledger: Pick<Ledger, 'known' | 'plans'>,
  { group, layer, version }: Plan,
  signal: AbortSignal,
): Promise<void> {
  if (!version.endsWith(`:${UNDEPLOY_VERSIONS['keep-data']}`)) return
  const unrecorded = async (value: LedgerValue | undefined): Promise<string[]> => {
    if (value === undefined || !capabilitiesOfLedger(value).perAppRollouts) return []
    if (!capabilitiesOfVoters(value.voters, directory).allHave('tracksAppData')) return []
    const app = appState(value, layer, ledger.plans.get)
    await compileSelectors([app.placement?.tags ?? []])
    // The voters may never have heard of a host that is down.
    const members = directory.all().filter(isReachable)
    const { hosts } = dataOf({ value, members, labelsOf, plans: ledger.plans.get }, app)
    return hosts.filter(({ node }) => !app.data?.hosts.some(each => each.node === node)).map(({ name }) => name)
  }
  for (const deadline = performance.now() + TIMEOUT_MS; ; await sleep(POLL_MS, undefined, { signal })) {
    const names = await unrecorded(ledger.known(group))
    if (names.length === 0) return
    if (performance.now() >= deadline)
      throw new FleetError(
        'unavailable',
        `cannot undeploy ${layer} until the voters of group ${group} have recorded its data on ${names.join(', ')}; try again, or see "fleetctl doctor"`,
      )
  }
}
