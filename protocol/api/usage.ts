// What apps use of their hosts. Each host measures its own apps, and reports only when it is asked.
import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { counter, label, nodeId, time } from '../statements/fields.ts'
import { list } from './fields.ts'
import type { Route } from './route.ts'

/** The time between two points of an app's history, and how many a host keeps. */
export const USAGE_HISTORY = { stepMs: 60_000, points: 60 } as const
/** The most hosts that one request asks. */
export const MAX_USAGE_HOSTS = { current: 256, withHistory: 32 } as const
export const MAX_DISKS = 16

const amount = z.number().nonnegative()

const usagePointSchema = z.object({
  /** A whole minute on the host's clock, so that the points of several hosts line up. */
  at: time,
  /** The average since the point before. 1 is one core in full use. */
  cpuCores: amount,
  memoryBytes: counter,
  dataBytes: counter.nullable(),
  /** Since the point before. */
  restarts: counter,
})
export type UsagePoint = z.infer<typeof usagePointSchema>

const appUsageSchema = z.object({
  app: label,
  stack: label.nullable(),
  /** How many instances run: 0 while the program is stopped or has ended, and 2 while an update starts first. */
  instances: counter,
  /** The average over at most the last minute. 1 is one core in full use. */
  cpuCores: amount,
  /** The total since the host's daemon started, over all restarts and releases of the app. */
  cpuSeconds: amount,
  cpuLimitCores: amount.nullable(),
  memoryBytes: counter,
  memoryLimitBytes: counter.nullable(),
  /** How often the program was restarted after a failure, since the host's daemon started. */
  restarts: counter,
  /** The disk space of FLEET_DATA and the writable volumes. Null until it has been measured. */
  data: z
    .object({
      bytes: counter,
      measuredAt: time,
      /** Set if some of it could not be read, so that `bytes` is too low. */
      isPartial: z.literal(true).optional(),
    })
    .nullable(),
  /** The last hour, oldest first, if it was asked for. It begins anew when the host's daemon restarts. */
  history: z.array(usagePointSchema).max(USAGE_HISTORY.points).readonly().optional(),
})
export type AppUsage = z.infer<typeof appUsageSchema>

const diskUsageSchema = z.object({
  /** The mount point. */
  path: z.string().max(4096),
  /** The space that is used or free. It leaves out what the file system reserves for root, as "df" does for Use%. */
  totalBytes: amount,
  freeBytes: amount,
})
export type DiskUsage = z.infer<typeof diskUsageSchema>

/** What a host reports. */
export const usageReportSchema = z.object({
  cores: counter,
  memoryBytes: counter,
  /** The disk of the daemon's data directory, and then any others with data of apps. Empty for a deployer key. */
  disks: z.array(diskUsageSchema).max(MAX_DISKS).readonly(),
  apps: z.array(appUsageSchema).max(LIMITS.layers).readonly(),
})
export type UsageReport = z.infer<typeof usageReportSchema>

const host = { node: nodeId, name: z.string(), group: label }

const hostUsageSchema = usageReportSchema.extend(host)
export type HostUsage = z.infer<typeof hostUsageSchema>

const usageSchema = z.object({
  /** By group and name. With `app` or `stack`, only the hosts that have such an app. */
  hosts: list(hostUsageSchema),
  /** `down`: the host is not listed as alive. `silent`: it did not answer. `too-old`: its fleetd measures nothing. */
  missing: list(z.object({ ...host, why: z.enum(['down', 'silent', 'too-old']) })),
  /** How many more hosts match than one request asks. */
  omitted: counter,
})
export type UsageView = z.infer<typeof usageSchema>

export const USAGE_ROUTES = {
  'GET /v1/usage': {
    summary: `Get each app's processor time, memory, restarts and data size on each host, and the hosts' disks. Asks at most ${MAX_USAGE_HOSTS.current} hosts, or ${MAX_USAGE_HOSTS.withHistory} for the last hour's history`,
    query: z.strictObject({
      group: label.optional(),
      app: label.optional(),
      stack: label.optional(),
      history: z.enum(['true', 'false']).optional(),
    }),
    result: usageSchema,
  },
} as const satisfies Record<string, Route>
