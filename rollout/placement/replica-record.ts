// What one voter has seen of one replica. A single look cannot tell a loop of exits or boots from a short interruption.

/**
 * `down`: its host has failed. `unknown`: it is starting, or its host is suspected or offline as planned. `excused`: it
 * does not serve, but a rollout or an operator is at work on it.
 */
export type Condition = 'serving' | 'failing' | 'down' | 'unknown' | 'excused'

/** Trouble is over once a replica has had none for this many failover times. */
const CALM_FAILOVERS = 10
const LOOP = { interruptions: 3, hostFailures: 2 }

interface Trouble {
  readonly since: number
  readonly lastSeen: number
  /** When the present interruption began. Undefined once the replica has served again. */
  readonly outSince: number | undefined
  readonly interruptions: number
  readonly hostFailures: number
}

export class ReplicaRecord {
  hasServed = false
  #condition: Condition = 'unknown'
  #now: number
  #calmSince: number
  #servingSince: number | undefined
  #trouble: Trouble | undefined

  constructor(
    now: number,
    readonly failoverMs: number,
  ) {
    this.#now = now
    this.#calmSince = now
  }

  observe(now: number, condition: Condition): void {
    if (condition === 'failing' || condition === 'down') this.#noteTrouble(now, condition)
    this.#now = now
    this.#condition = condition
    if (condition === 'excused') this.#servingSince = undefined
    if (condition === 'serving') {
      this.hasServed = true
      this.#servingSince ??= now
      if (this.#trouble?.outSince !== undefined) this.#trouble = { ...this.#trouble, outSince: undefined }
    }
    if (condition === 'excused' || this.isCalm) this.#trouble = undefined
  }

  #noteTrouble(now: number, condition: Condition): void {
    const { since = now, outSince, interruptions = 0, hostFailures = 0 } = this.#trouble ?? {}
    this.#trouble = {
      since,
      lastSeen: now,
      outSince: outSince ?? now,
      interruptions: interruptions + Number(outSince === undefined),
      hostFailures: hostFailures + Number(condition === 'down' && this.#condition !== 'down'),
    }
    this.#calmSince = now
    this.#servingSince = undefined
  }

  /** Whether it serves, and has done so without a failure for this long. */
  hasServedFor(ms: number): boolean {
    return this.#condition === 'serving' && this.#now - this.#servingSince! >= ms
  }

  get isCalm(): boolean {
    return this.#condition === 'serving' && this.#now - this.#calmSince >= CALM_FAILOVERS * this.failoverMs
  }

  get isInBootLoop(): boolean {
    return (this.#trouble?.hostFailures ?? 0) >= LOOP.hostFailures
  }

  get isInLoop(): boolean {
    return this.isInBootLoop || (this.#trouble?.interruptions ?? 0) >= LOOP.interruptions
  }

  /** Whether it has been failing for this long, without a break or again and again, and is not over that. */
  hasFailedFor(ms: number): boolean {
    if (this.#trouble === undefined) return false
    const { since, lastSeen, outSince } = this.#trouble
    if (outSince !== undefined && lastSeen - outSince >= ms) return true
    return this.isInLoop && lastSeen - since >= ms && this.#now - lastSeen < this.failoverMs
  }
}
