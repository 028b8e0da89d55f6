import { UNHEALTHY_HOLD_MS } from '../../../rollout/index.ts'
import type { Driver } from '../../host/drivers/index.ts'

/** A driver whose reported health allows for a slow start after a boot, and for a failure to return to service. */
export interface BootingDriver extends Driver {
  /**
   * Records why the undrain failed. While a reason is set, the layer is reported as failing even if its checks pass.
   * Pass undefined to clear it.
   */
  setUndrainFailure(reason: string | undefined): void
}

/**
 * Wraps a driver with a grace period after boot, during which a program may fail its checks because it is still
 * starting. Peers see those failures, but a rollout must not blame the image for them, so `judgedHealth` is `unknown`
 * until the checks first pass or the period ends.
 */
export function withBootHealth(driver: Driver, hasBooted: boolean): BootingDriver {
  let isStarting = hasBooted
  let undrainFailure: string | undefined
  let listener: () => void = () => undefined
  const timeIsUp = (): void => {
    if (!isStarting) return
    isStarting = false
    listener()
  }
  const timer = hasBooted ? setTimeout(timeIsUp, UNHEALTHY_HOLD_MS).unref() : undefined
  const unlessUndrainFails = (seen: ReturnType<Driver['health']>): ReturnType<Driver['health']> =>
    undrainFailure === undefined ? seen : { health: 'failing', reason: undrainFailure }

  return {
    ...driver,
    health: () => unlessUndrainFails(driver.health()),
    judgedHealth() {
      const seen = unlessUndrainFails(driver.judgedHealth?.() ?? driver.health())
      if (seen.health === 'passing') isStarting = false
      // Do not blame the image for a failed undrain hook: after a power cut, the load balancer may still be down.
      return isStarting || undrainFailure !== undefined ? { ...seen, health: 'unknown' } : seen
    },
    onHealth(next) {
      listener = next
      driver.onHealth(next)
    },
    setUndrainFailure(reason) {
      if (reason === undrainFailure) return
      undrainFailure = reason
      listener()
    },
    stop(options) {
      clearTimeout(timer)
      return driver.stop(options)
    },
  }
}
