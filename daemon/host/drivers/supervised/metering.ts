import type { MeteredApp, MeteredRun } from '../metered.ts'
import { colouredName } from '../process/colours.ts'
import type { Runtime } from '../runtime.ts'
import type { Workload } from '../workload.ts'
import type { Instance, LayerParts } from './instance.ts'
import type { Instances } from './instances.ts'

/** A volume that is invalid on this host keeps its own app from starting, but must not end the measuring of the others. */
function volumesOf(runtime: Runtime, workload: Workload): string[] {
  try {
    return runtime.hostVolumes?.(workload) ?? []
  } catch {
    return []
  }
}

/** Says what there is to measure of a layer. */
export class Metering {
  private restarts = 0
  private readonly countedRuns = new WeakMap<Instance, number>()

  constructor(
    private readonly layer: LayerParts,
    private readonly instances: () => Instances,
  ) {}

  /** Call when an instance's state has changed. */
  update(): void {
    for (const instance of this.instances().all) {
      const { lastExit } = instance.program.state()
      if (lastExit === undefined || lastExit.isFinal || this.countedRuns.get(instance) === lastExit.run) continue
      this.countedRuns.set(instance, lastExit.run)
      this.countRestart()
    }
  }

  countRestart(): void {
    this.restarts++
  }

  /** Undefined if the app is not on this host. */
  describe = (): MeteredApp | undefined => {
    const { workloads, init } = this.layer
    const workload = workloads.current()
    const runtime = workload && workloads.runtimes.of(workload)
    if (workload === undefined || runtime === undefined) return undefined
    const { current, all } = this.instances()
    // Only a started instance has the variables in its volumes expanded.
    const volumes = volumesOf(runtime, { ...workload, run: current.run() })
    return {
      stack: workload.run.stack,
      limits: workload.run.resources,
      dataPaths: [init.host.dataDirectory(init.layer), ...volumes],
      restarts: this.restarts,
      runs: all.flatMap(instance => this.runOf(instance) ?? []),
    }
  }

  private runOf(instance: Instance): MeteredRun | undefined {
    const { program, colour } = instance
    const { run, pid } = program.state()
    const workload = instance.workload()
    if (pid === undefined || workload === undefined) return undefined
    return {
      id: colouredName(colour, `${run}`),
      pid,
      locate: async () => this.layer.workloads.runtimes.of(workload)?.locate(colour, pid),
      scan: async () => (workload.runtime === 'process' ? program.processes() : []),
    }
  }
}
