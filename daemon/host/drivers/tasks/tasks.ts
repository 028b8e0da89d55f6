import type { ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdir, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { finished } from 'node:stream/promises'
import type { Logger } from 'pino'
import { type Digest, FleetError, PRE_DEPLOY, type RunResult, type RunSettings } from '../../../../protocol/index.ts'
import { erase, type LocalRun } from '../../../../rollout/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { bootId, identify, writeDurably } from '../../../base/state/index.ts'
import { pause, timeLimit, unlessAborted } from '../../../base/time-limit.ts'
import { LogWriter } from '../logs/log-writer.ts'
import type { Colour } from '../process/colours.ts'
import type { OneOff, ProgramInstance } from '../runtime.ts'
import { TASK_VARIABLE, type TaskSpec } from './spec.ts'
import { type TerminalSize, withPipes, withTerminal } from './streams.ts'
import {
  cleanUp,
  exitOf,
  processesOf,
  RECORD_FILE,
  readRecord,
  startRunner,
  stopRunner,
  streamsOf,
  type TaskRecord,
  type TaskStreams,
  untilGone,
} from './task.ts'

/** Returns the path of a job's log. Each job has a separate log, because a log allows only one writer. */
export const jobLogOf = (directory: string, job: string): string => join(directory, 'jobs', `${job}.log`)

/** Returns what a deploy runs before any host changes. For a one-shot app, that is the app's own command. */
export const preDeployCommandOf = ({
  preDeploy,
  oneShot,
  command,
}: RunSettings): { readonly command: RunSettings['command']; readonly timeout: number } | undefined =>
  oneShot === undefined ? preDeploy : { command, ...oneShot }

export type Terminal = TerminalSize & { readonly name: string }

/** Gives tasks access to the releases in a layer's slots. */
export interface TaskSource {
  /** Looks up a staged release. Returns undefined if no slot holds the image, or it is not a runnable release. */
  release(image: Digest): { slot: string; runtime: TaskRecord['runtime']; run: RunSettings } | undefined
  /** Resolves a release with this host's variables and secrets. `command` replaces the release's own command. */
  instance(image: Digest, command: RunSettings['command']): Promise<ProgramInstance>
  oneOff(runtime: TaskRecord['runtime'], id: string, directory: string, isMain?: boolean): OneOff
  /** The instance that serves, if its program is running. */
  running(): ProgramInstance | undefined
  /** Set while the app is paused for a snapshot. */
  untilResumed(): Promise<void> | undefined
  exec(runtime: TaskRecord['runtime'], id: string, colour: Colour): OneOff
}

export interface Task {
  /**
   * Resolves with the result once all the task's processes have exited, or with undefined if the daemon stops first.
   * Never rejects.
   */
  readonly result: Promise<RunResult | undefined>
  stop(): void
}

export interface JobTask extends Task {
  readonly run: LocalRun
  /** Deletes the task's record. Call once its result is in the ledger. */
  forget(): Promise<void>
}

interface Entry extends Task {
  readonly id: string
  readonly slot: string
  readonly run: LocalRun | undefined
}

interface Request {
  readonly image: Digest
  readonly instance: () => Promise<ProgramInstance>
  readonly job?: { readonly run: LocalRun; readonly timeoutMs: number }
  readonly terminal?: Terminal | undefined
  readonly inside?: Colour
}

const RELEASE_MS = 3_000
const REMOVE_RETRY_MS = 2_000
const NOT_STARTED: RunResult = { outcome: 'not-started', code: null }

/** Runs a layer's tasks: the pre-deploy command, jobs and one-off commands. */
export class Tasks {
  private readonly root: string
  private readonly active = new Set<Entry>()
  private readonly released = new AbortController()
  /** The ids of tasks whose cleanup failed. Their records are kept, so that a restarted daemon retries the cleanup. */
  private readonly unremoved = new Set<string>()
  private recovered: JobTask[] = []

  constructor(
    private readonly directory: string,
    private readonly source: TaskSource,
    private readonly log: Logger,
  ) {
    this.root = join(directory, 'tasks')
  }

  /** Takes over the tasks that an earlier daemon started. */
  async load(): Promise<void> {
    for (const id of await readdir(this.root).catch(() => [])) {
      const record = await readRecord(join(this.root, id))
      if (record === undefined) await this.discard(id)
      else this.adopt(id, record)
    }
  }

  /** The jobs that `load` found, running or not. */
  takeRecovered(): JobTask[] {
    return this.recovered.splice(0)
  }

  settingsOf(image: Digest): RunSettings | undefined {
    return this.source.release(image)?.run
  }

  /**
   * Starts a job or the pre-deploy command. The task survives a daemon restart; its output and errors go to the job's
   * log. With an `obstacle`, the task only logs that, and ends as not started.
   */
  startJob(image: Digest, run: LocalRun, obstacle?: Error): JobTask {
    const settings = this.settingsOf(image)
    const job = run.job === PRE_DEPLOY ? settings && preDeployCommandOf(settings) : settings?.jobs?.[run.job]
    const id = newId()
    const instance = (): Promise<ProgramInstance> =>
      obstacle === undefined ? this.source.instance(image, job!.command) : Promise.reject(obstacle)
    const { task, started } = this.begin(id, { image, instance, job: { run, timeoutMs: job?.timeout ?? 0 } })
    const logged = started.catch((error: Error) => this.logFailure(run.job, error))
    return { run, stop: task.stop, result: logged.then(() => task.result), forget: () => this.discard(id) }
  }

  /** Runs a one-off command, which ends when the daemon stops. The caller must read the output or stop the command. */
  attach(image: Digest, command: string[], terminal: Terminal | undefined): Promise<Task & TaskStreams> {
    return this.beginAttached(command, { image, terminal, instance: () => this.source.instance(image, undefined) })
  }

  /** Like `attach`, but in the running instance, with the variables and secrets that it was started with. */
  async exec(image: Digest, command: string[], terminal: Terminal | undefined): Promise<Task & TaskStreams> {
    await this.source.untilResumed()
    const running = this.source.running()
    if (running?.image !== image)
      throw new FleetError(
        'conflict',
        'the app has no running instance on this host; "fleetctl run" runs a command without one',
      )
    return this.beginAttached(command, { image, terminal, instance: async () => running, inside: running.colour! })
  }

  /** The path of the log that a job's runs write to. */
  jobLog(job: string): string {
    return jobLogOf(this.directory, job)
  }

  /**
   * Stops the tasks in every slot not listed in `kept`, so that those slots can be overwritten. A pre-deploy command is
   * allowed to finish instead.
   */
  async vacate(kept: readonly (string | undefined)[], signal: AbortSignal): Promise<void> {
    const others = [...this.active].filter(({ slot }) => !kept.includes(slot))
    for (const task of others) if (task.run?.job !== PRE_DEPLOY) task.stop()
    await unlessAborted(Promise.all(others.map(({ result }) => result)), signal)
    signal.throwIfAborted()
  }

  isPreDeploying(): boolean {
    return [...this.active].some(({ run }) => run?.job === PRE_DEPLOY)
  }

  /** Lists the processes of the tasks that do not run in containers. */
  async processes(): Promise<number[]> {
    return (await Promise.all([...this.active].map(({ id }) => processesOf(id, join(this.root, id))))).flat()
  }

  stopAll(): Promise<void> {
    return this.stop([...this.active])
  }

  /**
   * Stops one-off commands when the daemon stops. Jobs, and commands that do not exit in time, are left running for the
   * daemon to handle after it restarts.
   */
  async release(): Promise<void> {
    await unlessAborted(this.stop([...this.active].filter(({ run }) => run === undefined)), timeLimit(RELEASE_MS))
    this.released.abort()
  }

  private async stop(tasks: readonly Task[]): Promise<void> {
    for (const task of tasks) task.stop()
    await Promise.all(tasks.map(({ result }) => result))
  }

  private track(entry: Entry): Entry {
    this.active.add(entry)
    void entry.result.then(() => this.active.delete(entry))
    return entry
  }

  private adopt(id: string, record: TaskRecord): void {
    const { slot, run } = record
    const oneOff = this.oneOffOf(id, record)
    const stopping = new AbortController()
    stopping.signal.addEventListener('abort', () => void stopRunner(record))
    const result = this.finish(id, record, oneOff, untilGone(record, this.released.signal), stopping.signal)
    const task = this.track({ id, slot, run, result, stop: () => stopping.abort() })
    if (run !== undefined) this.recovered.push({ ...task, run, forget: () => this.discard(id) })
  }

  private oneOffOf(id: string, { runtime, inside }: Pick<TaskRecord, 'runtime' | 'inside'>, isMain = false): OneOff {
    return inside === undefined
      ? this.source.oneOff(runtime, id, join(this.root, id), isMain)
      : this.source.exec(runtime, id, inside)
  }

  private async beginAttached(command: string[], request: Request): Promise<Task & TaskStreams> {
    const { terminal } = request
    const instance = async (): Promise<ProgramInstance> => {
      const { run, env, ...rest } = await request.instance()
      return { ...rest, run: { ...run, command }, env: terminal === undefined ? env : { ...env, TERM: terminal.name } }
    }
    const { task, started } = this.begin(newId(), { ...request, instance })
    return { ...task, ...streamsOf(await started) }
  }

  /** Launches a task, marking it active at once so that its slot cannot be overwritten during the launch. */
  private begin(id: string, request: Request): { task: Task; started: Promise<ChildProcess> } {
    const release = this.source.release(request.image)
    const stopping = new AbortController()
    const launched = this.launch(id, request, stopping.signal)
    const result = launched.then(
      ({ record, oneOff, child }) =>
        this.finish(id, record, oneOff, endOf(child, record, stopping.signal), stopping.signal),
      () => this.discard(id).then(() => NOT_STARTED),
    )
    const task = this.track({
      id,
      slot: release?.slot ?? '',
      run: request.job?.run,
      result,
      stop: () => stopping.abort(),
    })
    return { task, started: launched.then(({ child }) => child) }
  }

  private async launch(
    id: string,
    request: Request,
    stopping: AbortSignal,
  ): Promise<{ record: TaskRecord; oneOff: OneOff; child: ChildProcess }> {
    const release = this.source.release(request.image)
    if (release === undefined)
      throw new FleetError('conflict', 'cannot run the command because this host no longer has the release')
    const { slot, runtime } = release
    const directory = join(this.root, id)
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const isMain = request.job?.run.job === PRE_DEPLOY && release.run.oneShot !== undefined
    const { inside } = request
    const oneOff = this.oneOffOf(id, { runtime, inside }, isMain)
    let child: ChildProcess | undefined
    try {
      const spec = await this.specOf(id, request, oneOff)
      if (stopping.aborted)
        throw new FleetError('unavailable', 'the command was cancelled because its release is being stopped')
      child = await startRunner(request.job === undefined)
      const runner = await identify(child.pid!)
      if (runner === undefined)
        throw new FleetError('unavailable', 'the task runner exited immediately after it started')
      const record = { slot, runtime, run: request.job?.run, inside, runner, boot: await bootId() }
      await writeDurably(join(directory, RECORD_FILE), JSON.stringify(record))
      child.stdin![request.job === undefined ? 'write' : 'end'](`${JSON.stringify(spec)}\n`)
      return { record, oneOff, child }
    } catch (error) {
      for (const stream of child?.stdio ?? []) stream?.destroy()
      await oneOff.remove().catch(() => undefined)
      throw error
    }
  }

  private async specOf(id: string, { job, terminal, ...request }: Request, oneOff: OneOff): Promise<TaskSpec> {
    const resolved = await request.instance()
    const jobVariables = job === undefined ? {} : { FLEET_JOB: job.run.job }
    const instance = { ...resolved, env: { ...resolved.env, ...jobVariables } }
    const streams = { hasInput: job === undefined, hasTerminal: terminal !== undefined }
    const { env: own, isolated, stopCommand, ...launch } = await oneOff.invocation(instance, streams)
    const env = environmentWith({ ...own, [TASK_VARIABLE]: id }, isolated)
    const command =
      terminal === undefined
        ? withPipes(launch.command, job !== undefined)
        : withTerminal(launch.command, terminal, env.SHELL)
    return {
      directory: join(this.root, id),
      launch: { ...launch, command, env, cwd: instance.slot },
      stopCommand,
      stopTimeoutMs: instance.run.stopTimeout,
      detached: job && { log: await this.logOf(job.run.job), timeoutMs: job.timeoutMs },
    }
  }

  private async finish(
    id: string,
    record: TaskRecord,
    oneOff: OneOff,
    ended: Promise<unknown>,
    stopping: AbortSignal,
  ): Task['result'] {
    await unlessAborted(ended, this.released.signal)
    if (this.released.signal.aborted) return undefined
    const result = await cleanUp(id, join(this.root, id), record, oneOff)
    await this.remove(id, oneOff, AbortSignal.any([stopping, this.released.signal]))
    if (record.run === undefined) await this.discard(id)
    return result
  }

  /**
   * Retries a task's cleanup until it succeeds, because a container can keep running after the engine's client exits.
   */
  private async remove(id: string, oneOff: OneOff, until: AbortSignal): Promise<void> {
    do {
      try {
        await oneOff.remove()
        return void this.unremoved.delete(id)
      } catch (error) {
        if (!this.unremoved.has(id))
          this.log.warn({ err: error }, 'cannot clean up after a job or one-off command; will retry')
        this.unremoved.add(id)
      }
      await pause(REMOVE_RETRY_MS, until)
    } while (!until.aborted)
  }

  private async logOf(job: string): Promise<string> {
    const path = this.jobLog(job)
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    return path
  }

  private async logFailure(job: string, error: Error): Promise<void> {
    this.log.error({ err: error, job }, `cannot start ${job}`)
    await this.logOf(job)
      .then(path => LogWriter.open(path, true))
      .then(writer =>
        writer.write(Buffer.from(`fleetd: cannot start the command: ${error.message}\n`)).finally(() => writer.close()),
      )
      .catch(() => undefined)
  }

  private async discard(id: string): Promise<void> {
    if (this.unremoved.has(id)) return
    await erase(join(this.root, id)).catch(error =>
      this.log.warn({ err: error }, 'cannot delete the files of a job run or one-off command'),
    )
  }
}

const newId = (): string => randomBytes(8).toString('hex')

/**
 * Waits for the runner to exit. For an attached task that is not being stopped, also waits until its output is read.
 */
async function endOf(child: ChildProcess, record: TaskRecord, stopping: AbortSignal): Promise<void> {
  const stop = (): void => void child.kill('SIGTERM')
  if (stopping.aborted) stop()
  else stopping.addEventListener('abort', stop)
  if (record.run !== undefined) return void (await exitOf(child))
  const { stdout, stderr } = streamsOf(child)
  const read = Promise.allSettled([stdout, stderr].map(stream => finished(stream, { writable: false })))
  await exitOf(child)
  await unlessAborted(read, stopping)
  for (const stream of child.stdio) stream?.destroy()
}
