import type { RunSettings } from '../../../../protocol/index.ts'
import type { ProgramHost, Variables } from '../runtime.ts'
import { AddressTracker, type HostAddresses } from './address-tracker.ts'

/**
 * How long the host's variables are cached. Choosing FLEET_ADDRESS requires reading the routing tables, which is too
 * costly to do on every poll.
 */
const REREAD_MS = 15_000

interface Reading extends HostAddresses {
  readonly variables: Variables
  readonly at: number
}

/** A change in the host's variables that a program needs a restart to pick up. */
export interface VariableChange {
  readonly reason: string
  /** True if no other host can reach the program. A restart then disrupts no client, and needs no permit. */
  readonly isUnreachable: boolean
}

/** Compares the host's variables with those that a layer's program was started with. */
export class VariableFollower {
  private given: Variables = {}
  private reading: Reading | undefined
  private tracker: AddressTracker | undefined

  constructor(
    private readonly host: Pick<ProgramHost, 'variables' | 'usableAddresses'>,
    private readonly now: () => number,
  ) {}

  /**
   * Chooses the host variable values for a run and starts watching for changes. For an adopted program, `recorded`
   * holds the values that it was started with.
   */
  async begin(run: RunSettings, recorded: Variables = {}): Promise<Variables> {
    const reading = await this.read(0)
    const held = this.tracker?.step(this.now(), reading) === 'hold' ? { FLEET_ADDRESS: this.tracker.address } : {}
    this.given = usedBy(run, { ...reading.variables, ...held, ...recorded })
    const address = this.given.FLEET_ADDRESS
    if (address !== this.tracker?.address)
      this.tracker = address === undefined ? undefined : new AddressTracker(address)
    this.tracker?.step(this.now(), reading)
    return this.given
  }

  /** Returns a variable change that calls for a restart, if any. Call every few seconds. */
  async check(): Promise<VariableChange | undefined> {
    if (Object.keys(this.given).length === 0) return undefined
    const reading = await this.read(REREAD_MS)
    const current = reading.variables
    const verdict = this.tracker?.step(this.now(), reading)
    const change = (name: string): VariableChange => ({
      reason: `${name} changed from ${JSON.stringify(this.given[name])} to ${JSON.stringify(current[name])}`,
      isUnreachable: verdict === 'unreachable',
    })
    if (verdict === 'unreachable') return change('FLEET_ADDRESS')
    const names = Object.keys(this.given)
    // Report no change if a tag that the program uses was removed, because a restart would fail without that tag.
    if (names.some(name => current[name] === undefined)) return undefined
    const changed = names.find(name =>
      name === 'FLEET_ADDRESS' ? verdict === 'outdated' : current[name] !== this.given[name],
    )
    return changed === undefined ? undefined : change(changed)
  }

  private async read(maxAgeMs: number): Promise<Reading> {
    const usable = this.host.usableAddresses?.() ?? []
    const at = this.now()
    if (this.reading?.usable.join() === usable.join() && at - this.reading.at < maxAgeMs) return this.reading
    const variables = await this.host.variables()
    this.reading = { variables, best: variables.FLEET_ADDRESS ?? '', usable, at }
    return this.reading
  }
}

/** Selects the variables named anywhere in the run settings, since scripts can read a variable without `${…}`. */
function usedBy(run: RunSettings, variables: Variables): Variables {
  const mentioned = new Set(JSON.stringify(run).match(/FLEET_\w+/g))
  return Object.fromEntries(Object.entries(variables).filter(([name]) => mentioned.has(name)))
}
