import type { Health, RunSettings } from '../../../../protocol/index.ts'
import type { Pauses } from '../data/pause.ts'
import type { ProgramState } from '../program-state.ts'
import { type Checks, createChecks } from './checks.ts'
import type { Check, CheckShell } from './health.ts'

export interface HealthReport {
  readonly health: Health
  readonly reason: string
}

export interface CheckPlan {
  readonly shell: CheckShell
  readonly checks: readonly Check[]
  readonly services?: RunSettings['services']
  readonly pauses?: Pauses
  /** Returns an error message if a check passed because another process answered. Never rejects. */
  foreignAnswer?(check: Check): Promise<string | undefined>
  /** The same for a service's check. */
  foreignServiceAnswer?(check: Check): Promise<string | undefined>
}

export interface MonitoredProgram {
  /** `run` changes with each start, so that earlier results can be discarded. */
  state(): ProgramState & { readonly run: number }
  /** Undefined until the program's user and secrets are resolved. */
  checkPlan(): CheckPlan | undefined
}

/** Runs the checks of a program's current run, and those of its services. */
export class HealthMonitor {
  private checked: { readonly run: number; readonly own: Checks; readonly services: Map<string, Checks> } | undefined

  constructor(
    private readonly program: MonitoredProgram,
    private readonly onChange: () => void,
  ) {}

  /** Call when the program's state has changed. */
  update(): void {
    const { state, run } = this.program.state()
    if (state !== 'running' || run !== this.checked?.run) {
      this.stop()
      this.checked = undefined
    }
    const plan = state === 'running' && this.checked === undefined ? this.program.checkPlan() : undefined
    if (plan !== undefined) {
      const start = (checks: readonly Check[], foreignAnswer: CheckPlan['foreignAnswer']): Checks => {
        const started = createChecks(checks, this.onChange, foreignAnswer, plan.pauses)
        started.reset(plan.shell)
        return started
      }
      const services = Object.entries(plan.services ?? {}).map(
        ([name, { checks }]) => [name, start(checks, plan.foreignServiceAnswer)] as const,
      )
      this.checked = { run, own: start(plan.checks, plan.foreignAnswer), services: new Map(services) }
    }
    this.onChange()
  }

  stop(): void {
    this.checked?.own.stop()
    for (const checks of this.checked?.services.values() ?? []) checks.stop()
  }

  health(): HealthReport {
    const { state, reason } = this.program.state()
    if (state !== 'running') return { health: state === 'completed' ? 'passing' : 'failing', reason }
    return (
      this.checked?.own.health() ?? { health: 'unknown', reason: "the health checks cannot run; see the daemon's log" }
    )
  }

  /** The result of a service's own checks. */
  serviceHealth(name: string): HealthReport {
    return this.checked?.services.get(name)?.health() ?? { health: 'unknown', reason: '' }
  }

  /** Like `health`, but passing only if every service's checks pass too. */
  healthWithServices(): HealthReport {
    const own = this.health()
    if (own.health !== 'passing') return own
    for (const [name, checks] of this.checked?.services ?? []) {
      const { health, reason } = checks.health()
      if (health !== 'passing') return { health, reason: `service ${name}: ${reason}` }
    }
    return own
  }
}
