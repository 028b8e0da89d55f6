// Pauses an app for the last pass of a snapshot. A separate process, the guard, does the pausing. It resumes the app when
// its input ends or its time is up, so a daemon that dies or hangs leaves nothing frozen.
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { FleetError } from '../../../../protocol/index.ts'
import { environmentWith } from '../../../base/environment.ts'
import { prepareSpawn } from '../../../base/spawn.ts'
import { diskError } from '../../../base/state/index.ts'
import { timeLimit } from '../../../base/time-limit.ts'

/** Exists during a pause, in case the guard is killed together with the daemon. */
const MARKER = 'paused'

const GUARD = `
  trap '' HUP INT TERM PIPE
  timeout -s KILL "$1" cat | {
    while read -r target; do
      paused="$target $paused"
      said=$($2 "$target" 2>&1) && echo || echo "failed:" $said
    done
    [ -z "$paused" ] || $3 $paused >/dev/null 2>&1
  }`

/** Pauses each target, and returns the errors by target. */
export type PauseTargets = (targets: readonly string[]) => Promise<Map<string, string>>

/** The processes or the containers of an app. */
export interface Pausable {
  /** The commands that take a target, such as `docker pause`. */
  readonly commands: readonly [pause: string, resume: string]
  /** Set for containers. */
  readonly containers?: { readonly engine: string; readonly names: readonly string[] }
  /** Resolves when nothing of the app runs. */
  pauseAll(pause: PauseTargets): Promise<void>
  /** Resumes whatever is paused, without a guard. */
  resumeAll(): Promise<void>
}

/** What the checks and starts of an app need to know of its pauses. */
export interface Pauses {
  /** Changes when a pause begins. */
  readonly count: number
  /** Set during a pause. */
  readonly ended: Promise<void> | undefined
}

export class AppPause implements Pauses {
  count = 0
  ended: Promise<void> | undefined
  private readonly marker: string
  private mayBePaused: boolean

  constructor(
    directory: string,
    private readonly pausables: () => Promise<readonly Pausable[]>,
  ) {
    this.marker = join(directory, MARKER)
    this.mayBePaused = existsSync(this.marker)
  }

  /** The signal aborts when the time is up, and the app goes on. */
  async during<T>(limitMs: number, work: (limit: AbortSignal) => Promise<T>): Promise<T> {
    const pausables = await this.pausables()
    await writeFile(this.marker, '').catch(error => {
      throw diskError(error, this.marker)
    })
    let end = (): void => undefined
    this.ended = new Promise(resolve => {
      end = resolve
    })
    this.count++
    const limit = timeLimit(limitMs)
    const guards: Guard[] = []
    try {
      for (const pausable of pausables) {
        guards.push(await Guard.start(limitMs, pausable.commands))
        await pausable.pauseAll(guards.at(-1)!.pause)
      }
      return await work(AbortSignal.any([limit, ...guards.map(({ gone }) => gone)]))
    } finally {
      this.mayBePaused = (await Promise.all(guards.map(guard => guard.resume()))).includes(false)
      this.ended = undefined
      end()
      await (this.mayBePaused ? this.recover() : rm(this.marker, { force: true }))
    }
  }

  /** Resumes the app if a guard may have failed to. Call it from time to time, once the app is adopted. */
  async recover(): Promise<void> {
    if (!this.mayBePaused) return
    for (const pausable of await this.pausables()) await pausable.resumeAll()
    await rm(this.marker, { force: true })
    this.mayBePaused = false
  }
}

class Guard {
  readonly gone: AbortSignal
  private readonly answers: AsyncIterator<string>
  private readonly exit: Promise<boolean>

  private constructor(private readonly child: ChildProcess) {
    const gone = new AbortController()
    this.gone = gone.signal
    child.stdin!.on('error', () => undefined)
    this.answers = createInterface({ input: child.stdout! })[Symbol.asyncIterator]()
    this.exit = once(child, 'close')
      .then(
        ([code]) => code === 0,
        () => false,
      )
      .finally(() => gone.abort())
  }

  static async start(limitMs: number, commands: readonly string[]): Promise<Guard> {
    const command = ['/bin/sh', '-c', GUARD, 'fleetd-pause', `${limitMs / 1000}`, ...commands]
    const spawn = await prepareSpawn({ command, env: environmentWith({}), cwd: '/' })
    return new Guard(spawn(['pipe', 'pipe', 'ignore']))
  }

  pause: PauseTargets = async targets => {
    this.child.stdin!.write(targets.map(target => `${target}\n`).join(''))
    const errors = new Map<string, string>()
    for (const target of targets) {
      const { done, value } = await this.answers.next()
      if (done) throw new FleetError('timeout', 'the app did not pause within data.snapshots.maxPause')
      if (value !== '') errors.set(target, value.replace('failed: ', ''))
    }
    return errors
  }

  /** Returns whether everything that was paused has been resumed. */
  resume(): Promise<boolean> {
    this.child.stdin!.end()
    return this.exit
  }
}
