import type { CtlResult } from '../support/daemons.ts'
import type { Fleet } from './fleet.ts'

/** An operation or fault in the soak test. `weight` is its relative frequency. */
export interface Action {
  readonly name: string
  readonly weight: number
  /**
   * Performs the action, without checking how long it takes. Returns false if the action is not possible now, and
   * rejects if a daemon refuses it.
   */
  run(fleet: Fleet, serial: number): Promise<boolean>
}

/** Throws if fleetctl failed, even during a partition: a running daemon must always accept the soak test's commands. */
function succeeded({ code, stderr }: CtlResult): true {
  if (code !== 0) throw new Error(`fleetctl exited with ${code}: ${stderr}`)
  return true
}

export const ACTIONS: readonly Action[] = [
  {
    name: 'tags',
    weight: 4,
    async run(fleet, serial) {
      const [daemon] = fleet.shuffled()
      return succeeded(await daemon!.ctl('tags', '--set', `soak=${serial}`))
    },
  },
  {
    name: 'event',
    weight: 8,
    async run(fleet, serial) {
      const [daemon] = fleet.shuffled()
      fleet.fired.add(`soak-${serial}`)
      return succeeded(await daemon!.ctl('event', `soak-${serial}`, 'x'.repeat(fleet.random.int(2_000))))
    },
  },
  {
    name: 'query',
    weight: 4,
    async run(fleet, serial) {
      const [daemon] = fleet.shuffled()
      return succeeded(await daemon!.ctl('query', `soak-${serial}`, 'how are you', '--timeout', '1s'))
    },
  },
  {
    name: 'restart',
    weight: 1,
    async run(fleet) {
      const daemon = fleet.mortal()
      if (daemon === undefined) return false
      await fleet.restart(daemon, 'SIGTERM')
      return true
    },
  },
  {
    name: 'kill',
    weight: 1,
    async run(fleet) {
      const daemon = fleet.mortal()
      if (daemon === undefined) return false
      await fleet.restart(daemon, 'SIGKILL')
      return true
    },
  },
  {
    name: 'partition',
    weight: 1,
    async run(fleet) {
      if (fleet.parted()) return false
      fleet.part()
      return true
    },
  },
]

/** Picks a random action by weight. */
export function choose(fleet: Fleet): Action {
  let at = fleet.random.int(ACTIONS.reduce((sum, { weight }) => sum + weight, 0))
  for (const action of ACTIONS) {
    at -= action.weight
    if (at < 0) return action
  }
  throw new Error('the weights do not add up')
}
