// Drivers replace a layer of this host: they unpack an image into a slot, stop the old program, make the slot current,
// then run and check the new program. Each step is idempotent, and is triggered by the replacement state machine.
// Drivers do not use the fleet's network or the ledger.
//
// The drivers are in this folder. Their shared code is in supervised/, slots/, checks/, process/ (supervision), container/, data/,
// logs/, tasks/ and variables/.
import { createAgentDriver } from './agent.ts'
import type { LayerConfig } from './config.ts'
import type { Driver } from './driver.ts'
import { createExecDriver } from './exec.ts'
import { createInstanceDriver } from './instance.ts'
import { createMachineDriver } from './machine/index.ts'
import { createServiceDriver } from './service.ts'
import { createSupervisedDriver, type SupervisedInit } from './supervised/index.ts'
import { configuredWorkload } from './workload.ts'

export type { Succession } from './base-driver.ts'
export { holderOf, isLocalAddress, isLoopback, socketsOf, tcpListeners, udpListeners } from './checks/listeners.ts'
export { boundBy, endpointOf, type PortUser, sharedPort } from './checks/ports.ts'
export { type LayerConfig, layerSchema } from './config.ts'
export { mayBeHostPath } from './container/mounts.ts'
export { canPinVolumes } from './container/volume-pins.ts'
export type { DataControl, DataHold } from './data/control.ts'
export { createDataOwners, type DataOwners } from './data/data-owners.ts'
export { isBelow, mountOf, readMounts, resolved, volumeContents } from './data/disk.ts'
export { sinceBootMs } from './data/fence.ts'
export { possibleStacksOf, StackData } from './data/stack-data.ts'
export {
  type ActiveSettings,
  type Driver,
  type DriverHealth,
  type DriverSlots,
  type DriverSteps,
  type FlipOptions,
  flipFailure,
  type HookAnswer,
  type OverlapSteps,
} from './driver.ts'
export { FreePorts } from './free-ports.ts'
export { describeCommandEnd } from './hooks.ts'
export { countLines, LOG_FILE, type LogView, withLog } from './logs/log-view.ts'
export { stopLostPrograms } from './lost-programs.ts'
export type { MeteredApp, MeteredRun } from './metered.ts'
export {
  APP_SUBNET_SIZE,
  assertForwardsAreFree,
  instanceAddressesIn,
  NETWORK_DRAIN_MS,
  type NetworkAccess,
  type NetworkPlace,
  type PortForward,
  type PrivateInstance,
} from './private-network.ts'
export { DEFAULT_USER, findAccount, isOwnUser, isRoot, OWN_USER } from './process/accounts.ts'
export { AppGroup, CGROUPS } from './process/cgroups.ts'
export { helperCommand } from './process/helper.ts'
export { stopOrphanedPrograms } from './process/orphans.ts'
export { createOwnUsers } from './process/own-users.ts'
export { listProcesses, type ProcessInfo, processInfo, userOf } from './process/process-table.ts'
export { markedRunOf } from './process/run-markers.ts'
export type { Isolation, PortLimits, ProgramHost } from './runtime.ts'
export { createRuntimes } from './runtimes.ts'
export { PINNED_SETTINGS, readPins } from './slots/pinned-settings.ts'
export type { TaskStreams } from './tasks/task.ts'
export { type JobTask, jobLogOf, type Task, type Tasks, type Terminal } from './tasks/tasks.ts'
export { configuredWorkload, expandRun, releaseWorkload, type Workload } from './workload.ts'

/** Creates a layer's driver. Without `config`, the layer runs releases, which bring their own settings. */
export function createDriver(config: LayerConfig | undefined, init: SupervisedInit): Driver {
  if (config === undefined) return createSupervisedDriver(undefined, init)
  switch (config.driver) {
    case 'process':
    case 'container':
      return createSupervisedDriver(configuredWorkload(config), init)
    case 'service':
      return createServiceDriver(config, init)
    case 'exec':
      return createExecDriver(config, init)
    case 'machine':
      return createMachineDriver(config, init)
    case 'agent':
      return createAgentDriver(config, init)
    case 'instance':
      return createInstanceDriver(config, init)
    default:
      return config satisfies never
  }
}
export { powersOf } from './container/powers.ts'
export { listingFileOf } from './slots/slot-state.ts'
export { preDeployCommandOf } from './tasks/tasks.ts'
