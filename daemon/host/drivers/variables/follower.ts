import type { RunSettings } from '../../../../protocol/index.ts'
import type { ProgramHost, Variables } from '../runtime.ts'
import { AddressTracker, type HostAddresses } from './address-tracker.ts'

/** Choosing FLEET_ADDRESS reads the routing tables, which is too much work for every check on an idle host. */
const REREAD_MS = 15_000

interface Reading extends HostAddresses {
  readonly variables: Variables
  readonly at: number
}

/** Why a program has to be restarted to get the host's present values. */
export interface VariableChange {
  readonly reason: string
  /** No other host can reach the program, so a restart disrupts nobody and needs no permit. */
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

  /** Chooses the values of the variables that a run uses, and follows them. An adopted run has `recorded` ones. */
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

  /** Call every few seconds. */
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
    // A program that serves would not start again without a tag that it uses.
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

/** Any mention counts, since a shell or an inline script reads a variable without `${…}`. */
function usedBy(run: RunSettings, variables: Variables): Variables {
  const mentioned = new Set(JSON.stringify(run).match(/FLEET_\w+/g))
  return Object.fromEntries(Object.entries(variables).filter(([name]) => mentioned.has(name)))
}
