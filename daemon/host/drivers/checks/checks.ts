import type { CheckConfig, Health } from '../../../../protocol/index.ts'
import type { Shell } from '../../../base/command.ts'
import { pause } from '../../../base/time-limit.ts'
import { addResult, type CheckTally, healthOf, UNKNOWN } from './health.ts'
import { probe } from './probes.ts'

/** Runs a program's health checks, each at its own interval. */
export interface Checks {
  /** Discards earlier results and starts checking. */
  reset(shell: Shell): void
  /** Stops checking. `health` keeps its last value. */
  stop(): void
  health(): { readonly health: Health; readonly reason: string }
}

/**
 * `onChange` is called when a result changes `health`, and never from within `reset` or `stop`. `foreignAnswer` can
 * turn a pass into a failure. It is asked until it has accepted one.
 */
export function createChecks(
  configs: readonly CheckConfig[],
  onChange: () => void,
  foreignAnswer?: (check: CheckConfig) => Promise<string | undefined>,
): Checks {
  let tallies: CheckTally[] = configs.map(() => UNKNOWN)
  let life = new AbortController()

  const health = (): { health: Health; reason: string } =>
    healthOf(configs.map(({ name }, index) => ({ name, tally: tallies[index]! })))

  const repeat = async (index: number, shell: Shell, signal: AbortSignal): Promise<void> => {
    const config = configs[index]!
    let isOwn = false
    while (!signal.aborted) {
      let problem = await probe(config, shell, signal)
      if (problem === undefined && !isOwn) problem = await foreignAnswer?.(config)
      isOwn ||= problem === undefined
      if (signal.aborted) return
      const before = health()
      tallies[index] = addResult(tallies[index]!, problem, config)
      const after = health()
      if (after.health !== before.health || after.reason !== before.reason) onChange()
      await pause(config.interval, signal)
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
