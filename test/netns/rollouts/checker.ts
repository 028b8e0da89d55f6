/**
 * The checker's only input: the recorded history of a group, including both sides of every partition. Times are in
 * milliseconds on the wall clock that all processes share.
 */
export interface Trace {
  /** The budget: how many hosts may be down at once. */
  readonly k: number
  readonly happenings: readonly Happening[]
  readonly sightings: readonly Sighting[]
}

export type Happening = { readonly node: string; readonly at: number } & (
  | { readonly what: 'permit-taken' | 'permit-returned'; readonly token: number }
  /** The node goes out of service, or returns to service. */
  | { readonly what: 'disrupt-begin' | 'disrupt-end'; readonly token: number }
  /** An image was activated, in an update or a rollback. */
  | { readonly what: 'activated'; readonly token: number; readonly generation: number; readonly image: string }
  /** The program itself logged that it started, or that it was told to stop. */
  | { readonly what: 'running'; readonly image: string }
  | { readonly what: 'stopped' }
  /** The operator is about to write this node off. */
  | { readonly what: 'written-off' }
)

/** A quorum read of the ledger, which took effect between `asked` and `answered`. */
export interface Sighting {
  readonly by: string
  readonly asked: number
  readonly answered: number
  readonly epoch: number
  readonly version: number
  readonly generation: number
  readonly nextToken: number
  readonly permits: readonly number[]
  /** The serialised ledger value, which must be identical in all reads of the same version. */
  readonly content: string
}

export interface Interval {
  readonly node: string
  readonly token: number
  readonly begin: number
  /** Infinity while the interval is open. */
  readonly end: number
}

/**
 * How long a host may act on a permit after last reading that permit from the ledger. Mirrors `PERMIT_READ_VALID_MS` in
 * rollout/replacement.
 */
const PERMIT_READ_VALID_MS = 5_000

/** Returns one message per violation in the trace. Each message starts with the name of the violated invariant. */
export function examine(trace: Trace): string[] {
  return [...budget(trace), ...tokens(trace), ...outages(trace), ...history(trace), ...acknowledged(trace)]
}

/**
 * Returns the out-of-service intervals in the daemons' logs. Each lasts from the first drain under a permit until just
 * before that permit is released.
 */
export function disruptionsOf({ happenings }: Trace): Interval[] {
  const found = new Map<string, Interval>()
  for (const happening of inOrder(happenings)) {
    const { node, at } = happening
    if (happening.what === 'written-off') {
      for (const [key, open] of found) if (open.node === node && open.end > at) found.set(key, { ...open, end: at })
    }
    if (happening.what !== 'disrupt-begin' && happening.what !== 'disrupt-end') continue
    const { token } = happening
    const key = `${node} ${token}`
    const before = found.get(key)
    if (happening.what === 'disrupt-begin') {
      if (before === undefined) found.set(key, { node, token, begin: at, end: Number.POSITIVE_INFINITY })
    } else if (before?.end === Number.POSITIVE_INFINITY) found.set(key, { ...before, end: at })
  }
  return [...found.values()]
}

/** Returns the downtime intervals in the programs' own logs, excluding the time before a program first started. */
export function outagesOf({ happenings }: Trace): Omit<Interval, 'token'>[] {
  const open = new Map<string, number>()
  const found: Omit<Interval, 'token'>[] = []
  const close = (node: string, end: number): void => {
    const begin = open.get(node)
    if (begin !== undefined) found.push({ node, begin, end })
    open.delete(node)
  }
  for (const { node, at, what } of inOrder(happenings)) {
    if (what === 'stopped' && !open.has(node)) open.set(node, at)
    if (what === 'running' || what === 'written-off') close(node, at)
  }
  for (const node of [...open.keys()]) close(node, Number.POSITIVE_INFINITY)
  return found
}

/** The peak number of nodes with overlapping intervals, and when it was first reached. */
export function mostAtOnce(list: readonly Pick<Interval, 'node' | 'begin' | 'end'>[]): { count: number; at: number } {
  let most = { count: 0, at: 0 }
  for (const begin of list.map(interval => interval.begin).sort((a, b) => a - b)) {
    const nodes = new Set(list.filter(other => other.begin <= begin && begin < other.end).map(({ node }) => node))
    if (nodes.size > most.count) most = { count: nodes.size, at: begin }
  }
  return most
}

/**
 * Checks the budget (invariant I1): neither the daemons' nor the apps' logs may show more than K hosts down at once.
 */
function* budget(trace: Trace): Generator<string> {
  const disrupted = mostAtOnce(disruptionsOf(trace))
  if (disrupted.count > trace.k)
    yield `I1: ${disrupted.count} members are out of service at ${disrupted.at}, and K is ${trace.k}`
  const down = mostAtOnce(outagesOf(trace))
  if (down.count > trace.k) yield `I1: ${down.count} programs are down at ${down.at}, and K is ${trace.k}`
}

/**
 * Checks permit tokens (invariant I2): each token belongs to one node and is used once, a node's tokens increase, and
 * every drain uses a token that was granted.
 */
function* tokens(trace: Trace): Generator<string> {
  const owners = new Map<number, string>()
  const taken = new Map<string, { token: number; at: number }>()
  const used = new Set<string>()
  for (const happening of inOrder(trace.happenings)) {
    const { node, at } = happening
    if (!('token' in happening)) continue
    const { token } = happening
    const owner = owners.get(token)
    if (owner !== undefined && owner !== node) yield `I2: token ${token} is used by ${owner} and by ${node}`
    owners.set(token, node)
    if (happening.what === 'permit-taken') {
      const before = taken.get(node)
      if (before !== undefined && token < before.token)
        yield `I2: ${node} is given token ${token} after token ${before.token}`
      taken.set(node, { token, at })
    }
    if (happening.what === 'disrupt-begin' && taken.get(node)?.token !== token)
      yield `I2: ${node} goes out of service at ${at} under token ${token}, which it was not given`
    if (happening.what === 'activated') {
      const use = `${token} ${happening.image}`
      if (used.has(use)) yield `I2: token ${token} is used twice for the same image`
      used.add(use)
    }
  }
}

/** Checks that a program goes down only under a permit, and never for a rollout already known to be superseded. */
function* outages(trace: Trace): Generator<string> {
  const disruptions = disruptionsOf(trace)
  for (const { node, begin, end } of outagesOf(trace)) {
    const within = disruptions.find(d => d.node === node && d.begin <= begin && end <= d.end)
    if (within === undefined) {
      yield `I2: the program of ${node} is down from ${begin} to ${end}, outside of any permit`
      continue
    }
    const done = trace.happenings.find(h => h.what === 'activated' && h.token === within.token && h.at >= begin)
    if (done?.what !== 'activated') continue
    const later = trace.sightings.find(s => s.generation > done.generation && s.answered < begin - PERMIT_READ_VALID_MS)
    if (later !== undefined)
      yield `I3: ${node} goes down at ${begin} for generation ${done.generation}, and ${later.by} knew of generation ${later.generation} at ${later.answered}`
  }
}

/**
 * Checks linearizability: each ledger version has one value, and a read never returns an older version than any read
 * that had already completed.
 */
function* history({ sightings }: Trace): Generator<string> {
  const contents = new Map<string, Sighting>()
  for (const sighting of sightings) {
    const name = `${sighting.epoch}.${sighting.version}`
    const known = contents.get(name)
    if (known === undefined) contents.set(name, sighting)
    else if (known.content !== sighting.content)
      yield `lost value: ${known.by} and ${sighting.by} were told two values of version ${name}`
  }
  let newest: Sighting | undefined
  const answered = [...sightings].sort((a, b) => a.answered - b.answered)
  let next = 0
  for (const sighting of [...sightings].sort((a, b) => a.asked - b.asked)) {
    for (; next < answered.length && answered[next]!.answered < sighting.asked; next++)
      if (newest === undefined || isAfter(answered[next]!, newest)) newest = answered[next]!
    if (newest === undefined) continue
    if (isAfter(newest, sighting))
      yield `lost value: ${sighting.by} was told version ${sighting.epoch}.${sighting.version} after ${newest.by} had been told ${newest.epoch}.${newest.version}`
    else if (sighting.nextToken < newest.nextToken || sighting.generation < newest.generation)
      yield `lost value: version ${sighting.epoch}.${sighting.version} is behind version ${newest.epoch}.${newest.version}`
  }
}

/** Checks that every acknowledged ledger write is visible to all later reads. */
function* acknowledged(trace: Trace): Generator<string> {
  const disruptions = disruptionsOf(trace)
  for (const happening of trace.happenings) {
    const { node, at } = happening
    if (happening.what === 'permit-returned') {
      const back = trace.sightings.find(s => s.asked > at && s.permits.includes(happening.token))
      if (back !== undefined) yield `lost value: token ${happening.token} is held again at ${back.answered}`
    }
    if (happening.what !== 'permit-taken') continue
    const { token } = happening
    const forgotten = trace.sightings.find(s => s.asked > at && s.nextToken <= token)
    if (forgotten !== undefined) yield `lost value: token ${token} is not granted any more at ${forgotten.answered}`
    const held = disruptions.find(d => d.node === node && d.token === token)
    if (held === undefined) continue
    const dropped = trace.sightings.find(s => s.asked > at && s.answered < held.end && !s.permits.includes(token))
    if (dropped !== undefined)
      yield `lost value: ${node} is out of service under token ${token}, and the register has it no more at ${dropped.answered}`
  }
}

const inOrder = <T extends { readonly at: number }>(list: readonly T[]): T[] => [...list].sort((a, b) => a.at - b.at)
const isAfter = (a: Sighting, b: Sighting): boolean =>
  a.epoch > b.epoch || (a.epoch === b.epoch && a.version > b.version)
