// Decides, by a release's `restart` setting, whether a program that has exited is started again.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import * as z from 'zod'
import { type Digest, fields, type settings } from '../../../../protocol/index.ts'
import { runCommand } from '../../../base/command.ts'
import { createSerialQueue } from '../../../base/serial-queue.ts'
import { PLAIN_FILES, readRecord } from '../../../base/state/index.ts'
import type { DriverInit } from '../base-driver.ts'
import type { FlipOptions } from '../driver.ts'
import type { Ending, Outcome } from '../process/supervisor.ts'

const OUTCOMES_FILE = 'outcomes.json'
/** More releases than a rollback can reach. */
const MAX_RELEASES = 64
const SYSTEMCTL_TIMEOUT_MS = 5_000

/** `deploying`: the release's deploy has not succeeded on this host yet. */
const entrySchema = z.object({
  image: fields.digest,
  state: z.enum(['deploying', 'completed', 'failed']),
  reason: z.string(),
})
type Entry = z.infer<typeof entrySchema>

export const COMPLETED: Outcome = { state: 'completed', reason: 'the program has completed' }
export const STOPPED: Outcome = { state: 'completed', reason: 'the app is stopped' }

/** Remembers the releases whose programs have ended and stay stopped, through restarts of the daemon and of the host. */
export class Outcomes {
  private readonly inTurn = createSerialQueue()
  private entries: readonly Entry[] = []

  constructor(private readonly init: Pick<DriverInit, 'directory' | 'files' | 'log'>) {}

  async load(): Promise<void> {
    this.entries = (await readRecord(this.init.files ?? PLAIN_FILES, this.file, z.array(entrySchema))) ?? []
  }

  of(image: Digest): Outcome | undefined {
    const entry = this.find(image)
    return entry === undefined || entry.state === 'deploying' ? undefined : { ...entry, state: entry.state }
  }

  /** Call before a switch to the image. It gives a program that has failed another chance. */
  async begin(image: Digest, policy: settings.RestartPolicy | undefined, options: FlipOptions): Promise<void> {
    if (this.find(image)?.state === 'completed') return
    const isDeploy = options.token !== undefined && options.keepSettings !== true
    await this.set(image, policy === 'auto' && isDeploy ? { state: 'deploying', reason: '' } : undefined)
  }

  async deployed(image: Digest): Promise<void> {
    if (this.find(image)?.state === 'deploying') await this.forget(image)
  }

  /** Records an exit that the program came to by itself. Returns undefined if the program is to be started again. */
  async exited(image: Digest, policy: settings.RestartPolicy, ending: Ending): Promise<Outcome | undefined> {
    const isCompleted = ending.code === 0 && ending.detached !== true
    const isFinal = policy === 'never' || this.find(image)?.state === 'deploying'
    if ((!isCompleted && !isFinal) || (await isShuttingDown())) return undefined
    const how = ending.detached === true ? `${ending.why}, with processes left in the background` : ending.why
    const reason = `the program ended (${how}) and is not restarted, because of "restart: ${policy}"`
    const outcome: Outcome = isCompleted ? COMPLETED : { state: 'failed', reason }
    await this.set(image, outcome)
    return outcome
  }

  complete(image: Digest): Promise<void> {
    return this.set(image, COMPLETED)
  }

  forget(image: Digest): Promise<void> {
    return this.set(image, undefined)
  }

  clear(): Promise<void> {
    return this.save([])
  }

  private get file(): string {
    return join(this.init.directory, OUTCOMES_FILE)
  }

  private find(image: Digest): Entry | undefined {
    return this.entries.find(entry => entry.image === image)
  }

  private async set(image: Digest, entry: Omit<Entry, 'image'> | undefined): Promise<void> {
    if (entry === undefined && this.find(image) === undefined) return
    const others = this.entries.filter(each => each.image !== image)
    await this.save(entry === undefined ? others : [...others, { ...entry, image }].slice(-MAX_RELEASES))
  }

  /** A full disk must not keep a program from starting, or from ending. */
  private async save(entries: readonly Entry[]): Promise<void> {
    const { files = PLAIN_FILES, log } = this.init
    if (entries.length + this.entries.length === 0) return
    this.entries = entries
    await this.inTurn(() =>
      this.entries.length === 0 ? files.remove(this.file) : files.write(this.file, `${JSON.stringify(this.entries)}\n`),
    ).catch(err => log.warn({ err }, `cannot write ${this.file}`))
  }
}

/** A server that systemd stops ahead of fleetd often exits with 0. */
async function isShuttingDown(): Promise<boolean> {
  if (!existsSync('/run/systemd/system')) return false
  let output = ''
  await runCommand({
    command: ['systemctl', 'is-system-running'],
    cwd: '/',
    env: {},
    timeout: SYSTEMCTL_TIMEOUT_MS,
    signal: new AbortController().signal,
    onOutput: (_stream, chunk) => {
      output += chunk
    },
  })
  return output.trim() === 'stopping'
}
