import { FleetError } from '../../protocol/index.ts'
import type { Runtime, RuntimeInit } from './runtime.ts'

export function createContainerRuntime(_init: RuntimeInit): Runtime {
  const refuse = async (): Promise<never> => {
    throw new FleetError('refused', 'this fleetd cannot run containers')
  }
  const nothing = async (): Promise<void> => undefined
  return {
    verify: refuse,
    load: refuse,
    activate: refuse,
    invocation: refuse,
    shell: refuse,
    stopped: nothing,
    unload: nothing,
  }
}
