import { type Digest, FleetError } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import type { DataControl, DataHold } from '../data/control.ts'
import type { FenceTargets } from '../data/fence.ts'
import type { Pausable } from '../data/pause.ts'
import { pausableProcesses } from '../process/pausable.ts'
import { processInfo } from '../process/process-table.ts'
import type { Tasks } from '../tasks/tasks.ts'
import type { Workload } from '../workload.ts'
import type { LayerParts } from './instance.ts'
import type { Instances } from './instances.ts'

/** Lists what may write to an app's data: its instances, jobs and commands. */
export async function pausablesOf(
  { workloads }: LayerParts,
  instances: Instances,
  tasks: Tasks | undefined,
): Promise<Pausable[]> {
  const programs = instances.all.filter(instance => instance.workload()?.runtime === 'process')
  const pids = async (): Promise<number[]> => {
    const processes = (await Promise.all(programs.map(({ program }) => program.processes()))).flat()
    const oldestFirst = processes.sort((a, b) => Number(a.startTime) - Number(b.startTime))
    return [...oldestFirst.map(({ pid }) => pid), ...((await tasks?.processes()) ?? [])]
  }
  const containers = await workloads.runtimes.of({ runtime: 'container' })!.pausable!()
  const hasProcesses = programs.length > 0 || ((await tasks?.processes()) ?? []).length > 0
  return [...(hasProcesses ? [pausableProcesses(pids)] : []), ...(containers ? [containers] : [])]
}

/** Jobs and commands are found by their environment, or are among the containers. */
export async function fenceTargetsOf({ workloads }: LayerParts, instances: Instances): Promise<FenceTargets> {
  const programs = instances.all.filter(instance => instance.workload()?.runtime === 'process')
  const processes = programs.flatMap(({ program }) => processInfo(program.state().pid ?? 0) ?? [])
  return { processes, containers: (await workloads.runtimes.of({ runtime: 'container' })!.pausable!())?.containers }
}

export class SupervisedDataControl implements DataControl {
  private wasAllowed: boolean | undefined

  constructor(
    private readonly layer: LayerParts,
    private readonly instances: Instances,
    private readonly tasks: Tasks,
  ) {}

  workload(): Workload | undefined {
    const workload = this.layer.workloads.current()
    return workload?.runtime === 'nothing' ? undefined : workload
  }

  volumes(): string[] {
    const workload = this.workload()
    return (workload && this.layer.workloads.runtimes.of(workload)?.hostVolumes?.(workload)) ?? []
  }

  shell(): Shell | undefined {
    const { serving } = this.instances
    const shell = serving.state().state === 'running' ? serving.shell(serving.place()!.digest) : undefined
    const [engine, verb, ...rest] = shell?.interpreter ?? []
    // An engine passes the standard input on only if it is asked to.
    return shell?.interpreter ? { ...shell, interpreter: [engine!, verb!, '--interactive', ...rest] } : shell
  }

  whilePaused<T>(limitMs: number, work: (limit: AbortSignal) => Promise<T>): Promise<T> {
    return this.layer.context.inTurn(() => this.layer.data.pause.during(limitMs, work))
  }

  hold(hold: DataHold): Promise<void> {
    const { context, data, init } = this.layer
    return context.inTurn(async () => {
      if (this.instances.all.length > 1 || this.tasks.isPreDeploying())
        throw new FleetError('conflict', `${init.layer} is being updated; try again when that has ended`)
      await data.hold(hold)
      await Promise.all([this.instances.current.stop(), this.tasks.stopAll()])
      context.changed()
    })
  }

  get fence(): DataControl['fence'] {
    return this.layer.data.fence
  }

  async applyFence(): Promise<void> {
    const { context } = this.layer
    if (this.wasAllowed === this.fence.allowsRun) return
    await context.inTurn(async () => {
      const isAllowed = this.fence.allowsRun
      // A restart behind a closed fence fails, and the supervisor then shows why.
      const states = isAllowed ? ['backoff'] : ['starting', 'running']
      const due = this.instances.all.filter(({ program }) => states.includes(program.state().state))
      await Promise.all([...due.map(instance => instance.restart()), isAllowed || this.tasks.stopAll()])
      this.wasAllowed = isAllowed
      context.changed()
    })
  }

  markCompleted(image: Digest): Promise<void> {
    return this.layer.outcomes.complete(image)
  }

  heldFor(): DataHold | undefined {
    return this.layer.data.held
  }

  async replaced(): Promise<void> {
    await this.layer.data.forget()
    await this.layer.workloads.runtimes.of({ runtime: 'container' })!.forgetFiles!()
  }

  release(): Promise<void> {
    const { context, data } = this.layer
    return context.inTurn(async () => {
      if (data.held === undefined) return
      await data.release()
      if (!['running', 'starting'].includes(this.instances.current.state().state))
        await this.instances.current.restart()
      context.changed()
    })
  }
}
