import { type Random, seededRandom } from '../../../../protocol/index.ts'

const RATES = [0, 0, 0.03, 0.15, 0.5]

/** A run's randomness. Each fault gets its own rate in each run, so that a run has few faults, but has them often. */
export class Dice {
  private readonly random: Random
  private readonly rates = new Map<string, number>()

  constructor(seed: number) {
    this.random = seededRandom(seed)
  }

  int(bound: number): number {
    return this.random.int(bound)
  }

  oneIn(times: number): boolean {
    return this.int(times) === 0
  }

  pick<T>(...items: readonly T[]): T {
    return items[this.int(items.length)]!
  }

  fault(name: string): boolean {
    if (!this.rates.has(name)) this.rates.set(name, this.pick(...RATES))
    return this.random.float() < this.rates.get(name)!
  }
}
