import * as z from 'zod'
import { fields, settings } from '../../../protocol/index.ts'

const { digest } = fields
const { command, commandLine, containerFields, duration, layerFields, programFields, relativePath, text } = settings

/** fleetd runs the program in the slot and supervises it. */
const processSchema = z.strictObject({ driver: z.literal('process'), command, ...programFields })
export type ProcessConfig = z.infer<typeof processSchema>

/** fleetd runs the container image in the slot with the host's podman or docker, and supervises it. */
const containerSchema = z.strictObject({
  driver: z.literal('container'),
  command: command.optional(),
  ...programFields,
  ...containerFields,
})
export type ContainerConfig = z.infer<typeof containerSchema>

/** The layer is fleetd itself, started by fleetd-launcher. */
const agentSchema = z.strictObject({
  driver: z.literal('agent'),
  /** fleetd within the slot. */
  program: relativePath.default('fleetd.js'),
  ...layerFields,
  /**
   * How long a new fleetd has to prove itself before the launcher goes back, on top of the plan's `deadline`, within which it goes back by itself if it can.
   * Longer only delays the return of a host whose new fleetd hangs.
   */
  patience: duration.default(60_000),
})
export type AgentConfig = z.infer<typeof agentSchema>

/** A shell command line of the operator's, alone or with how long it may take. */
const stepOf = (timeout: number) =>
  z
    .union([commandLine, z.strictObject({ run: commandLine, timeout: duration.default(timeout) })])
    .transform(given => (typeof given === 'string' ? { run: given, timeout } : given))

export type StepConfig = z.infer<ReturnType<typeof stepOf>>

/** The operator's commands bring the host to an image. Exit 0: done; 75: busy, ask later; otherwise it failed. */
const execSchema = z.strictObject({
  driver: z.literal('exec'),
  /** Run in the slot once the image is unpacked there, while the host is still in service; may take as long as it takes. */
  prepare: stepOf(3_600_000).optional(),
  /** Run in the slot whose image is to be current from now on, under a permit and drained. May be run again. */
  switch: stepOf(300_000),
  /** The same, on the way back to the image before; without it `switch` goes back too. */
  undo: stepOf(300_000).optional(),
  /** A check, run every second in the current slot. */
  health: stepOf(5_000).optional(),
  ...layerFields,
})
export type ExecConfig = z.infer<typeof execSchema>

/** systemd runs the program in the slot, by a unit of the operator's that names the link to it. */
const serviceSchema = z.strictObject({
  driver: z.literal('service'),
  unit: z.string().regex(/^[A-Za-z0-9:_.\\@-]{1,255}$/, 'expected the name of a unit, such as shop.service'),
  /** Of which manager the unit is. */
  scope: z.enum(['system', 'user']).default('system'),
  /** Leads to the current slot. By default `current` in the layer's directory, DATA_DIR/layers/NAME. */
  link: text.refine(path => path.startsWith('/') && !path.endsWith('/'), 'expected an absolute path').optional(),
  /** How long systemd may take to start or stop it. */
  timeout: duration.default(90_000),
  ...layerFields,
})
export type ServiceConfig = z.infer<typeof serviceSchema>

/** The layer is the host itself: another is launched beside it, and it goes once that one has taken over. */
const instanceSchema = z.strictObject({
  driver: z.literal('instance'),
  /**
   * Run in the slot that holds the new image: boots a host from it, with a fleetd that is given an invite and `--replaces "$FLEET_REPLACES"`. May be run again, and
   * makes one host for each FLEET_HOST however often it is.
   */
  launch: stepOf(600_000),
  /** Ends the host FLEET_HOST for good, this one or one that was launched. May be run again, also when there is no such host. */
  terminate: stepOf(600_000),
  /** The image that this host was made from, where no other launched it: until somebody says so, the next plan replaces it whatever it is. */
  image: digest.optional(),
  ...layerFields,
})
export type InstanceConfig = z.infer<typeof instanceSchema>

const DRIVERS = ['process', 'container', 'service', 'exec', 'agent', 'instance']

/** One layer of the host: what runs in its slot, and how it is known to be well. */
export const layerSchema = z.discriminatedUnion(
  'driver',
  [processSchema, containerSchema, serviceSchema, execSchema, agentSchema, instanceSchema],
  { error: issue => (issue.code === 'invalid_union' ? `expected one of ${DRIVERS.join(', ')}` : undefined) },
)
export type LayerConfig = z.infer<typeof layerSchema>
/** What the drivers have in common. */
export type CommonConfig = Pick<LayerConfig, keyof typeof layerFields>
