import type { ServiceReport } from '../../protocol/index.ts'

/**
 * Returns a function that takes each new state of this node's services, and says whether to report it without delay.
 * Withdrawing a service is urgent because its drain delay is already running. Restoring one is urgent because the next
 * host in a rollout may soon withdraw its own instance. Other changes wait, so that a flapping check cannot flood the
 * fleet.
 */
export function watchServices(): (services?: readonly ServiceReport[]) => boolean {
  let last: readonly ServiceReport[] = []
  let withdrawn = new Set<string>()
  return (services = []) => {
    const offered = services.filter(({ weight }) => weight > 0)
    const gone = last.filter(({ name }) => !offered.some(service => service.name === name))
    const back = offered.filter(({ name, health }) => health === 'passing' && withdrawn.has(name))
    const stillOut = services.filter(each => each.weight === 0 || (withdrawn.has(each.name) && !back.includes(each)))
    withdrawn = new Set(stillOut.map(({ name }) => name))
    last = offered
    return gone.length + back.length > 0
  }
}
