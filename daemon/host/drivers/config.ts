import * as z from 'zod'
import { fields, settings } from '../../../protocol/index.ts'

const { digest } = fields
const { command, commandLine, duration, layerFields, programFields, relativePath, text } = settings

/** Settings for the `process` driver, which runs and supervises the slot's program. */
const processSchema = z.strictObject({ driver: z.literal('process'), command, ...programFields })
export type ProcessConfig = z.infer<typeof processSchema>

/** Settings for the `container` driver, which runs and supervises the slot's image with the host's podman or docker. */
const containerSchema = z.strictObject({
  driver: z.literal('container'),
  ...settings.containerLayerFields,
})
export type ContainerConfig = z.infer<typeof containerSchema>

/** The layer is fleetd itself, started by fleetd-launcher. */
const agentSchema = z.strictObject({
  driver: z.literal('agent'),
  /** The path of fleetd within the slot. */
  program: relativePath.default('fleetd.js'),
  ...layerFields,
  /**
   * How long after the plan's `deadline` the launcher waits before it rolls back a new fleetd. A fleetd that still
   * works rolls itself back by the deadline, so a higher value only delays recovery from a fleetd that hangs.
   */
  patience: duration.default(60_000),
})
export type AgentConfig = z.infer<typeof agentSchema>

/** A shell command line, optionally with a timeout. */
const stepOf = (timeout: number) =>
  z
    .union([commandLine, z.strictObject({ run: commandLine, timeout: duration.default(timeout) })])
    .transform(given => (typeof given === 'string' ? { run: given, timeout } : given))

export type InstallCommandConfig = z.infer<ReturnType<typeof stepOf>>

/**
 * Settings for the `exec` driver, which installs an image by running the operator's commands. Exit code 0 means done,
 * 75 means busy (retry later), and any other code means failure.
 */
const execSchema = z.strictObject({
  driver: z.literal('exec'),
  /** Runs in the slot after unpacking. The host is still in service, so a slow command causes no downtime. */
  prepare: stepOf(3_600_000).optional(),
  /** Runs in the slot that becomes current, under a permit and after the drain. Must be idempotent. */
  switch: stepOf(300_000),
  /** Like `switch`, for a rollback. Defaults to `switch`. */
  undo: stepOf(300_000).optional(),
  /** A check, run every second in the current slot. */
  health: stepOf(5_000).optional(),
  /** Prints the digest of the booted image, or nothing if the host runs its originally installed system. */
  booted: stepOf(60_000).optional(),
  /** False if `switch` neither reboots the host nor disturbs its other apps. */
  wholeHost: z.boolean().optional(),
  ...layerFields,
})
export type ExecConfig = z.infer<typeof execSchema>

const bootCommands = z.strictObject({
  /** Prints the slot that has booted: a or b. */
  booted: stepOf(60_000),
  /** Makes the next boot, and only that one, use FLEET_SLOT. */
  try: stepOf(300_000),
  /** Prints yes if the boot loader has started FLEET_SLOT since `try`, and otherwise no. */
  tried: stepOf(60_000).optional(),
  /** Makes FLEET_SLOT, which the host has booted on trial, the permanent boot slot. */
  commit: stepOf(300_000),
  /** Rolls back: makes every boot use FLEET_SLOT, and stops the other slot from booting. */
  back: stepOf(300_000),
})
export type BootCommands = z.infer<typeof bootCommands>

const absolutePath = text.refine(path => path.startsWith('/') && !path.endsWith('/'), 'expected an absolute path')
/** Identifies a partition. LABEL= and UUID= are not accepted, because writing an image changes them. */
const partition = z
  .string()
  .regex(/^(PARTLABEL=|PARTUUID=|\/)[^\s"]+$/, 'expected PARTLABEL=NAME, PARTUUID=ID or the path of a device')

/** Settings for the `machine` driver, which installs the operating system in one of two root partitions. */
const machineSchema = z.strictObject({
  driver: z.literal('machine'),
  slots: z
    .array(partition)
    .length(2, 'expected two partitions')
    .refine(([a, b]) => a !== b, 'expected two different partitions')
    .transform(both => both as [string, string]),
  boot: z
    .union([z.literal('systemd-boot'), bootCommands], {
      error: 'expected systemd-boot, or the four commands "booted", "try", "commit" and "back"',
    })
    .default('systemd-boot'),
  /** The mount point of the partition that holds systemd-boot's entries. */
  bootPartition: absolutePath.optional(),
  reboot: stepOf(300_000).prefault('reboot'),
  ...layerFields,
  /**
   * How long after the plan's `deadline` the machine resets if its trial boot is still uncommitted. This margin covers
   * the time that the system takes to boot before fleetd starts.
   */
  patience: duration.default(180_000),
})
export type MachineConfig = z.infer<typeof machineSchema>

/** systemd runs the program, from an operator's unit that refers to a link to the current slot. */
const serviceSchema = z.strictObject({
  driver: z.literal('service'),
  unit: z.string().regex(/^[A-Za-z0-9:_.\\@-]{1,255}$/, 'expected the name of a systemd unit, such as shop.service'),
  /** The systemd instance that manages the unit. */
  scope: z.enum(['system', 'user']).default('system'),
  /** The link to the current slot. Defaults to DATA_DIR/layers/NAME/current. */
  link: absolutePath.optional(),
  /** How long systemd may take to start or stop the unit. */
  timeout: duration.default(90_000),
  ...layerFields,
})
export type ServiceConfig = z.infer<typeof serviceSchema>

/**
 * Settings for the `instance` driver, which replaces the whole host: it launches a successor, and terminates this host
 * once the successor takes over.
 */
const instanceSchema = z.strictObject({
  driver: z.literal('instance'),
  /**
   * The command that boots the successor host, run in the new image's slot. It must give the successor's fleetd an
   * invite and `--replaces "$FLEET_REPLACES"`, and be idempotent: at most one host for each FLEET_HOST.
   */
  launch: stepOf(600_000),
  /**
   * The command that destroys the host FLEET_HOST: either this host or the one launched to replace it. Must succeed if
   * the host is already gone.
   */
  terminate: stepOf(600_000),
  /** The image that this host runs, if fleetd did not launch the host. If unset, the next plan replaces the host. */
  image: digest.optional(),
  ...layerFields,
})
export type InstanceConfig = z.infer<typeof instanceSchema>

const DRIVERS = ['process', 'container', 'service', 'exec', 'machine', 'agent', 'instance']

/** The settings of one layer: what runs in its slot, and how its health is checked. */
export const layerSchema = z.discriminatedUnion(
  'driver',
  [processSchema, containerSchema, serviceSchema, execSchema, machineSchema, agentSchema, instanceSchema],
  { error: issue => (issue.code === 'invalid_union' ? `expected one of ${DRIVERS.join(', ')}` : undefined) },
)
export type LayerConfig = z.infer<typeof layerSchema>
/** What the drivers have in common. */
export type CommonConfig = Pick<LayerConfig, keyof typeof layerFields>
