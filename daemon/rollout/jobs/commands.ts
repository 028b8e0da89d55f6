// Authorizes, starts and audits the commands of `fleetctl run`, `exec` and `jobs run`.
import {
  assertMaySignRun,
  assertMayStartRun,
  type CommandOrder,
  type Digest,
  describeResult,
  EXEC_ORDER,
  FleetError,
  grantsOf,
  JOB_ORDER,
  LIMITS,
  type Manifest,
  open,
  type PublicKey,
  RUN_ORDER,
  type Statement,
  signaturesMissing,
  toFleetError,
} from '../../../protocol/index.ts'
import type { StartType } from '../../../protocol/rollouts/run-session.ts'
import type { Redact } from '../../base/redaction.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { Task, TaskStreams, Tasks, Terminal } from '../../host/drivers/index.ts'
import type { AppIsolation } from '../apps/isolation.ts'
import type { Consents } from '../layer/consents.ts'
import type { LayerSet } from '../layer/layer-set.ts'
import type { Jobs } from './jobs.ts'
import type { StartCommand } from './session.ts'
import { assertFresh, type UseOrder } from './used-orders.ts'

/**
 * Splits long text into pieces that fit an audit entry. The pattern uses half the length limit, because each character
 * that it matches may take two UTF-16 code units.
 */
const AUDIT_TEXT = new RegExp(`.{1,${LIMITS.reason / 2}}`, 'gsu')

export interface CommandsInit {
  readonly layers: Pick<LayerSet, 'drivers'>
  readonly consents: Pick<Consents, 'demand'>
  readonly isolation: Pick<AppIsolation, 'assertMayEnter'>
  readonly jobs: Pick<Jobs, 'request'>
  readonly manifestOf: (image: Digest) => Manifest | undefined
  readonly redact: Redact
}

/** What a signed order asks for. */
interface Command {
  readonly order: Statement<CommandOrder>
  /** The audit log's words for the start, and its name for the command afterwards. */
  readonly starting: string
  readonly name: string
  /** What happens if the caller's key loses its right. */
  readonly stopping: string
  start(tasks: Tasks, terminal: Terminal | undefined): Promise<Task & TaskStreams>
}

interface Accepted extends Command {
  readonly tasks: Tasks
  readonly manifest: Manifest
}

export function commandStarter(node: NodeContext, init: CommandsInit, use: UseOrder): StartCommand {
  const { trust, audit } = node
  /** One callback per running command, which rechecks its caller's authorization when the policy changes. */
  const rechecks = new Set<() => void>()
  node.documents.onPolicyChange(() => {
    for (const recheck of rechecks) recheck()
  })

  async function accept(type: StartType, bytes: Uint8Array, caller: PublicKey | undefined): Promise<Accepted> {
    try {
      const command = commandOf(node, init, type, bytes)
      const release = await authorize(node, init, command.order, caller)
      await use(command.order)
      return { ...command, ...release }
    } catch (error) {
      const { code, message } = toFleetError(error)
      const text = `a one-off command was refused: ${message}`
      audit.note({ kind: 'run-refused', subject: 'run', by: caller ?? '', text, detail: { code }, outsider: true })
      throw error
    }
  }

  return async (bytes, caller, terminal, type) => {
    const { order, tasks, manifest, name, ...command } = await accept(type, bytes, caller)
    const { app, image } = order.body
    const detail = { layer: app, image, order: order.id }
    const note = (whole: string): void => {
      for (const [text] of whole.matchAll(AUDIT_TEXT))
        audit.note({ kind: 'run', subject: app, by: order.signers.join(' '), detail, text })
    }
    note(command.starting)
    const task = await command.start(tasks, terminal).catch(error => {
      note(`${name} could not start`)
      throw error
    })
    const recheck = (): void => {
      try {
        assertMaySignRun(trust.demand().policy, caller!, order.body, manifest)
      } catch {
        rechecks.delete(recheck)
        note(`${command.stopping} ${name}: the policy no longer allows the caller's key to run it`)
        task.stop()
      }
    }
    rechecks.add(recheck)
    // The policy may have changed while the command was starting.
    recheck()
    void task.result.then(result => {
      rechecks.delete(recheck)
      if (result !== undefined) note(`${name} ${describeResult(result)}`)
    })
    return task
  }
}

function commandOf({ trust }: NodeContext, init: CommandsInit, type: StartType, bytes: Uint8Array): Command {
  const { fleet } = trust.demand()
  if (type === 'start-job') {
    const order = open(JOB_ORDER, fleet, bytes)
    const { app, job, image } = order.body
    return {
      order,
      starting: `starting job ${job} of ${app} on request`,
      name: `job ${job} of ${app}`,
      stopping: 'no longer showing the output of',
      async start(tasks) {
        if (!Object.hasOwn(tasks.settingsOf(image)?.jobs ?? {}, job))
          throw new FleetError('not-found', `${app} has no job ${job}; see "fleetctl jobs ${app}"`)
        return (await init.jobs.request(app, job)).follow(init.redact)
      },
    }
  }
  const isExec = type === 'start-exec'
  const order = open(isExec ? EXEC_ORDER : RUN_ORDER, fleet, bytes)
  const { app, image, command } = order.body
  const place = isExec ? `the running instance of ${app}` : app
  return {
    order,
    starting: `starting a one-off command in ${place}: ${JSON.stringify(command.map(word => init.redact(word)))}`,
    name: `the one-off command in ${place}`,
    stopping: 'stopping',
    start: (tasks, terminal) => tasks[isExec ? 'exec' : 'attach'](image, command, terminal),
  }
}

/** Throws unless this host may execute the order now. Returns the release that it is for. */
async function authorize(
  node: NodeContext,
  init: CommandsInit,
  order: Statement<CommandOrder>,
  caller: PublicKey | undefined,
): Promise<Pick<Accepted, 'tasks' | 'manifest'>> {
  const { app, group, image } = order.body
  if (order.body.node !== node.network.self || group !== node.labels().group)
    throw new FleetError('refused', 'cannot run the one-off command: it is addressed to a different host or group')
  const driver = init.layers.drivers.get(app)
  const manifest = driver?.current().digest === image ? init.manifestOf(image) : undefined
  if (manifest === undefined)
    throw new FleetError(
      'conflict',
      `the host is not currently running release ${image.slice(0, 12)} of ${app}; try again`,
    )
  const { policy } = node.trust.demand()
  assertMayStartRun(policy, order, caller, manifest)
  if (driver?.tasks?.settingsOf(image) === undefined)
    throw new FleetError(
      'refused',
      `cannot run a one-off command: layer ${app} on this host is not running an app deployed with "fleetctl deploy"`,
    )
  assertFresh(order, node.latest(), 'run the one-off command')
  init.consents.demand()
  if (signaturesMissing(policy, order) > 0)
    for (const { key } of grantsOf(policy, order.signers)) await init.isolation.assertMayEnter(app, key)
  return { tasks: driver.tasks, manifest }
}
