import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { port, serviceName, serviceProtocol, weight } from '../statements/member.ts'
import { checksSchema } from './checks.ts'
import { completionFields } from './completion.ts'
import { containerFields } from './container.ts'
import { containerOptionFields, containerUser } from './container-options.ts'
import { dataSchema } from './data.ts'
import { domainsFields } from './domains.ts'
import { delayOrNever, duration, longDuration } from './durations.ts'
import { fileFields } from './files.ts'
import { jobFields } from './jobs.ts'
import { networkFields } from './network.ts'
import { releaseOrder, releasePort } from './own-port.ts'
import { containerResourcesSchema, resourcesSchema } from './resources.ts'
import { secretFields } from './secrets.ts'
import { stopSignal } from './signals.ts'
import { parseTemplate } from './templates.ts'
import { commandLine, EXPECTED_COMMAND, relativePath, text, variableName, writablePath } from './text.ts'

/** Settings common to all drivers. Times are milliseconds after parsing. */
export const layerFields = {
  /** Variables added to the daemon's environment for every process that the layer runs. */
  env: z.record(variableName, text).default({}),
  hooks: z
    .strictObject({
      /**
       * Hooks are shell commands, run in the current slot. Exit code 0 means proceed, 75 means retry later, and any
       * other code means refuse.
       */
      ready: commandLine.optional(),
      drain: commandLine.optional(),
      /**
       * The hook that reverses `drain` if the update is cancelled. If it is not set and fleetd supervises the program,
       * fleetd restarts the program instead.
       */
      undrain: commandLine.optional(),
      /** The time limit for each hook. */
      timeout: duration.default(60_000),
    })
    .prefault({}),
  checks: checksSchema,
  /** How many previous slots are kept for rollback. */
  keep: z
    .number()
    .int()
    .min(1)
    .max(LIMITS.slots - 1)
    .default(1),
  /** How the slot is checked against its image. */
  drift: z
    .strictObject({
      /**
       * The pause between comparisons of the installed files with their image. Each comparison reads both once, at 8
       * MiB/s.
       */
      every: longDuration(1_000).default(3_600_000),
      /** Paths within the slot that the program may write to, including everything below them. */
      ignore: z.array(relativePath).max(64).default([]),
    })
    .prefault({}),
  /**
   * The age at which a slot is reinstalled. Jitter shortens it by up to 10% for each node and slot, so that slots do
   * not all expire at once.
   */
  maxAge: longDuration(1_000).optional(),
}

/** Settings for a layer whose program fleetd supervises, as a process or in a container. */
export const programFields = {
  ...layerFields,
  /**
   * The user to run as: a name or numeric id, with an optional `:group`. For a container, the user is looked up inside
   * the container.
   */
  user: z
    .string()
    .regex(/^[A-Za-z0-9_][A-Za-z0-9_.$-]{0,63}(:[A-Za-z0-9_][A-Za-z0-9_.$-]{0,63})?$/, 'expected USER or USER:GROUP')
    .optional(),
  /** Scratch paths within the slot. Their contents do not count as drift, and are deleted with the slot. */
  writable: z.array(writablePath).max(64).default([]),
  /** How long to wait after sending the program its stop signal before sending SIGKILL. */
  stopTimeout: duration.default(10_000),
  /** Defaults to a container image's STOPSIGNAL, or else SIGTERM. */
  stopSignal: stopSignal.optional(),
  /** Which of a program's processes get the stop signal. Defaults to `main`. */
  killMode: z.enum(['main', 'all']).optional(),
  /** How long a running program may fail its checks before it is restarted. The default follows its placement. */
  restartAfter: delayOrNever.optional(),
  resources: resourcesSchema.optional(),
}

/** Settings for a layer that runs in a container. */
export const containerLayerFields = {
  /** With `[]`, the entrypoint gets no arguments. */
  command: z.union([z.array(text), commandLine], { error: EXPECTED_COMMAND }).optional(),
  ...programFields,
  user: containerUser.optional(),
  resources: containerResourcesSchema.optional(),
  ...containerFields,
  ...containerOptionFields,
}

export const serviceFields = {
  port,
  protocol: serviceProtocol.default('tcp'),
  /** This instance's relative share of the traffic. */
  weight: weight.default(100),
  /**
   * The delay between removing the service from discovery and stopping its program. Must exceed the clients' cache
   * time.
   */
  drain: duration.default(2_000),
  /** Checks that must pass besides those of the layer. */
  checks: checksSchema,
}

const template = text.refine(value => parseTemplate(value) !== undefined, 'expected ${NAME} or ${NAME:-default}')

/** The `run` section of a release. Times are milliseconds after parsing. */
export const runSchema = z.strictObject({
  ...containerLayerFields,
  ...fileFields,
  ...completionFields,
  ...networkFields,
  ...domainsFields,
  ...secretFields,
  /**
   * Variables that the host builds from secrets and inherited values. A fleetd that predates this key refuses the
   * release.
   */
  envTemplates: z.record(variableName, template).optional(),
  /** Set by `deploy` if the settings name FLEET_PORT, so that a fleetd that predates the variable refuses the release. */
  usesFleetPort: z.literal(true).optional(),
  /** The deploy file's `rollout.order`. It is part of the release, so that restarts and rollbacks follow it too. */
  order: releaseOrder.optional(),
  services: z
    .record(serviceName, z.strictObject({ ...serviceFields, port: releasePort }))
    .refine(services => Object.keys(services).length <= LIMITS.services, `expected at most ${LIMITS.services} services`)
    .default({}),
  ...jobFields,
  data: dataSchema.optional(),
})
export type RunSettings = z.infer<typeof runSchema>
