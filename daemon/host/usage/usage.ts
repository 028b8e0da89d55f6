import { availableParallelism, totalmem } from 'node:os'
import type { Logger } from 'pino'
import * as z from 'zod'
import {
  type AppUsage,
  type DiskUsage,
  fields,
  LIMITS,
  type NodeId,
  USAGE_HISTORY,
  type UsageReport,
  usageReportSchema,
} from '../../../protocol/index.ts'
import { pause, timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message, type RequestOf } from '../../network/rpc/define.ts'
import { type Driver, resolved } from '../drivers/index.ts'
import { SHORTEST_RATE_MS } from './app-account.ts'
import { DataSizes, PACES, type Pace } from './data-sizes.ts'
import { Disks } from './disks.ts'
import { type SampledApp, Sampler } from './sampler.ts'

/** Requests in quick succession share one sample. */
const FRESH_FOR_MS = 500
/** How long a report waits for sizes that are due. A large directory shows its earlier size meanwhile. */
const SIZES_WITHIN_MS = 1_000

const USAGE = defineRpc('usage', {
  request: message(z.object({ app: fields.label.nullable(), stack: fields.label.nullable(), history: z.boolean() })),
  response: message(usageReportSchema, LIMITS.rpcMessage, LIMITS.rpcMessage),
})
export type UsageQuestion = RequestOf<typeof USAGE>

export interface Usage {
  /** Asks a host, which may be this one. Needs `reportsUsage`. */
  ask(node: NodeId, question: UsageQuestion, signal: AbortSignal): Promise<UsageReport>
  /** This host's figures for a scrape. Unlike `ask`, it never waits for a rate or a size. */
  current(): Promise<UsageReport>
  disks(): Promise<DiskUsage[]>
  start(): void
  stop(): Promise<void>
}

export interface UsageInit {
  readonly network: Pick<Network, 'self' | 'serve' | 'request'>
  readonly drivers: ReadonlyMap<string, Pick<Driver, 'metered'>>
  readonly dataDir: string
  readonly log: Logger
}

export const createUsage = (init: UsageInit): HostUsage => new HostUsage(init)

export class HostUsage implements Usage {
  private readonly stopping = new AbortController()
  private readonly sampler: Sampler
  private readonly sizes: DataSizes
  private readonly space = new Disks()
  private last: { readonly atMs: number; readonly apps: readonly SampledApp[] } | undefined
  private timer: NodeJS.Timeout | undefined

  constructor(private readonly init: UsageInit) {
    this.sampler = new Sampler(init.drivers, init.log)
    this.sizes = new DataSizes(init.log, this.stopping.signal)
    USAGE.serve(init.network, (question, _from, signal) => this.answer(question, signal))
  }

  ask(node: NodeId, question: UsageQuestion, signal: AbortSignal): Promise<UsageReport> {
    const { network } = this.init
    return node === network.self ? this.answer(question, signal) : USAGE.call(network, node, question, signal)
  }

  async current(): Promise<UsageReport> {
    const apps = await this.recent()
    void this.measureData(apps, PACES.unwatched)
    return this.report(apps, false)
  }

  async disks(): Promise<DiskUsage[]> {
    return this.space.of([await resolved(this.init.dataDir), ...this.sizes.realPaths()])
  }

  start(): void {
    const { stepMs } = USAGE_HISTORY
    const tick = (): void => {
      this.start()
      this.record().catch(err => this.init.log.warn({ err }, 'cannot measure what the apps use'))
    }
    // A timer that fires a moment early must not fire again for the same minute.
    this.timer = setTimeout(tick, stepMs + 1_000 - ((Date.now() + 1_000) % stepMs)).unref()
  }

  async stop(): Promise<void> {
    clearTimeout(this.timer)
    this.stopping.abort()
    await this.sizes.idle()
  }

  /** Adds a point to each app's history. */
  async record(): Promise<void> {
    const apps = await this.sample()
    for (const { account, restarts, dataPaths } of apps)
      account.record(Date.now(), restarts, this.sizes.of(dataPaths)?.bytes ?? null)
    await this.measureData(apps, PACES.unwatched)
  }

  private async sample(): Promise<readonly SampledApp[]> {
    const apps = await this.sampler.sample()
    this.last = { atMs: performance.now(), apps }
    return apps
  }

  private async recent(): Promise<readonly SampledApp[]> {
    return this.last !== undefined && performance.now() - this.last.atMs < FRESH_FOR_MS ? this.last.apps : this.sample()
  }

  private measureData(apps: readonly SampledApp[], pace: Pace): Promise<void> {
    return this.sizes.update(
      apps.flatMap(({ dataPaths }) => dataPaths),
      pace,
    )
  }

  private async answer({ app, stack, history }: UsageQuestion, signal: AbortSignal): Promise<UsageReport> {
    const isAsked = (each: SampledApp): boolean =>
      each.name === (app ?? each.name) && each.stack === (stack ?? each.stack)
    let apps = await this.recent()
    const measured = unlessAborted(this.measureData(apps, PACES.watched), timeLimit(SIZES_WITHIN_MS, signal))
    // An app that was first read just now needs a second reading to have a rate.
    if (apps.some(each => isAsked(each) && each.account.rateMs < SHORTEST_RATE_MS)) {
      await pause(SHORTEST_RATE_MS, signal)
      apps = await this.sample()
    }
    await measured
    return this.report(apps.filter(isAsked), history)
  }

  private async report(apps: readonly SampledApp[], withHistory: boolean): Promise<UsageReport> {
    const usageOf = ({ name, stack, runs, limits, restarts, dataPaths, account }: SampledApp): AppUsage => ({
      app: name,
      stack: stack ?? null,
      instances: runs.length,
      cpuCores: account.cpuCores,
      cpuSeconds: Math.round(account.cpuSeconds * 1000) / 1000,
      cpuLimitCores: limits?.cpus ?? null,
      memoryBytes: account.memoryBytes,
      memoryLimitBytes: limits?.memory ?? null,
      restarts,
      data: this.sizes.of(dataPaths),
      ...(withHistory && { history: account.history }),
    })
    return {
      cores: availableParallelism(),
      memoryBytes: totalmem(),
      disks: await this.disks(),
      apps: apps.map(usageOf).sort((a, b) => a.app.localeCompare(b.app)),
    }
  }
}
