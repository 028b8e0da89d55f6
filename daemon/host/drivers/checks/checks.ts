import type { Health } from '../../../../protocol/index.ts'
import { pause } from '../../../base/time-limit.ts'
import type { Pauses } from '../data/pause.ts'
import { type Check, type CheckShell, type CheckTally, healthOf, UNKNOWN } from './health.ts'
import { probe } from './probes.ts'
import { afterProbe, UNPROBED } from './schedule.ts'

/** Runs a program's health checks, each at its own interval. */
export interface Checks {
  /** Discards earlier results and starts checking. */
  reset(shell: CheckShell): void
  /** Stops checking. `health` keeps its last value. */
  stop(): void
  health(): { readonly health: Health; readonly reason: string }
}

/**
 * Creates the check runner. `onChange` is called when a result changes `health`, never from within `reset` or `stop`.
 * Until a check has passed once, each successful probe is confirmed with `foreignAnswer`, which returns an error
 * message if a process other than the program answered. A probe that fails across one of the `pauses` is repeated.
 */
export function createChecks(
  configs: readonly Check[],
  onChange: () => void,
  foreignAnswer?: (check: Check) => Promise<string | undefined>,
  pauses?: Pauses,
): Checks {
  let tallies: CheckTally[] = configs.map(() => UNKNOWN)
  let life = new AbortController()

  const health = (): { health: Health; reason: string } =>
    healthOf(configs.map(({ name }, index) => ({ name, tally: tallies[index]! })))

  const repeat = async (index: number, shell: CheckShell, signal: AbortSignal): Promise<void> => {
    const config = configs[index]!
    let schedule = UNPROBED
    let isRepeated = false
    const since = performance.now()
    while (!signal.aborted) {
      if (pauses?.ended !== undefined) await pauses.ended
      const [beganAt, pausesBefore] = [performance.now() - since, pauses?.count]
      let problem = await (shell.probe ?? probe)(config, shell, signal)
      if (problem === undefined && !schedule.hasPassed) problem = await foreignAnswer?.(config)
      if (signal.aborted) return
      // Only once in a row, or frequent snapshots could hide a program that hangs.
      isRepeated = !isRepeated && problem !== undefined && pauses?.count !== pausesBefore
      if (isRepeated) continue
      const before = health()
      const endedAt = performance.now() - since
      schedule = afterProbe(schedule, config, { problem, beganAt, endedAt })
      tallies[index] = schedule.tally
      const after = health()
      if (after.health !== before.health || after.reason !== before.reason) onChange()
      await pause(Math.max(0, Math.round(schedule.nextAt - endedAt)), signal)
    }
  }

  return {
    health,
    reset(shell) {
      life.abort()
      life = new AbortController()
      tallies = configs.map(() => UNKNOWN)
      for (const index of configs.keys()) void repeat(index, shell, life.signal)
    },
    stop: () => life.abort(),
  }
}
