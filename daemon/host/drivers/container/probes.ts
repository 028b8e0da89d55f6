import { type CommandEnd, type CommandRun, runCommand } from '../../../base/command.ts'
import { withDeadline } from '../../../base/time-limit.ts'
import type { Check, Probe } from '../checks/health.ts'
import { endpointOf } from '../checks/ports.ts'
import { probe, probeCommand } from '../checks/probes.ts'
import { CheckSession } from './check-session.ts'
import type { Engine } from './engine.ts'
import { runHealthcheck } from './healthcheck.ts'
import { type ContainerInfo, inspect } from './inspect.ts'
import { closedPortBehind } from './published-port.ts'

/** Passes once the container has started. The engine's client runs long before that, and also if it never does. */
export const START_CHECK: Check = {
  name: 'start',
  interval: 5_000,
  timeout: 60_000,
  failures: 1,
  successes: 1,
  startup: { period: 60_000, interval: 1_000 },
}

/** Runs the checks of one run of a container. */
export class ContainerProbes {
  private started: ContainerInfo | undefined
  private readonly sessions = new WeakMap<Check, CheckSession>()

  constructor(
    private readonly engine: Engine,
    private readonly name: string,
  ) {}

  readonly probe: Probe = async (check, shell, signal) => {
    try {
      if (check === START_CHECK) return void (await this.running(signal))
      if (check.exec !== undefined) return await probeCommand(check, shell, signal, run => this.execute(check, run))
      const problem = await probe(check, shell, signal)
      return problem !== undefined || check.tcp === undefined ? problem : await this.confirmListener(check, signal)
    } catch (error) {
      return (error as Error).message
    }
  }

  private async running(signal: AbortSignal): Promise<ContainerInfo> {
    const found = this.started ?? (await inspect(this.engine, this.name, signal))
    if (found?.State.Running !== true) throw new Error(`${this.engine.name} has not started the container`)
    this.started = found
    return found
  }

  private async confirmListener(check: Check, signal: AbortSignal): Promise<string | undefined> {
    const container = await this.running(signal)
    const port = await withDeadline(signal, check.timeout, limit =>
      closedPortBehind(endpointOf(check)!, this.engine, container, limit),
    )
    return port === undefined
      ? undefined
      : `${check.tcp}: nothing listens on port ${port} of the container, or only on its loopback address`
  }

  private async execute(check: Check, run: CommandRun): Promise<CommandEnd> {
    const { engine, name } = this
    // Engines report some of the errors of a container that is still starting as they do a missing shell.
    await this.running(run.signal)
    run.signal.throwIfAborted()
    let session = this.sessions.get(check)
    if (session?.state === 'no-shell' && typeof run.command !== 'string')
      return (
        (check.argv && (await runHealthcheck(engine, name, run))) ??
        runCommand({ ...run, command: [engine.name, 'exec', name, ...run.command] })
      )
    if (session?.state !== 'open') session = new CheckSession(engine.name, name, run.signal)
    this.sessions.set(check, session)
    return session.run(run)
  }
}
