import { UNHEALTHY_HOLD_MS } from '../../../rollout/index.ts'
import type { Driver } from '../../host/drivers/index.ts'

/** A driver whose health takes the host's last shutdown into account. */
export interface BootingDriver extends Driver {
  /** Why the layer could not be undrained; undefined once it was. Until then it is failing, whatever its checks say. */
  setUndrainFailure(reason: string | undefined): void
}

/**
 * A program fails its checks while it starts after a boot. Peers must know that, but a rollout must not hold it against
 * the image: `judgedHealth` is `unknown` until the program has passed once, or its time is up.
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
  const health: Driver['health'] = () =>
    undrainFailure === undefined ? driver.health() : { health: 'failing', reason: undrainFailure }

  return {
    ...driver,
    health,
    judgedHealth() {
      const seen = health()
      if (seen.health === 'passing') isStarting = false
      // An undrain hook is not a check. It may fail because a load balancer is still down after the same power cut.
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
