// Decides who owns which port. A port belongs to the first app that listens on it. Declaring a port claims nothing,
// because a check may go to another app's port, and a service may be served by a proxy.
import * as z from 'zod'
import { firstShared, overlaps, type PortRange, rangeSchema } from './ranges.ts'

/** The owner of the daemon's ports, and of the services in fleetd.yaml that name no layer. No app can have this name. */
export const HOST = '(host)'
export const describeOwner = (owner: string): string => (owner === HOST ? 'the host' : `app ${owner}`)

/** Bounds the rules. An owner with more claims loses the ones that it has not used for longest. */
export const MAX_CLAIMS = 256

export const claimsSchema = z.record(
  z.string(),
  z.object({
    /** Each with the version of the owner that last listened there. */
    ports: z.array(z.object({ range: rangeSchema, version: z.string() })),
    /** Set if a deployer can run code in the app: the other owners whose ports the app may take. */
    mayTake: z.array(z.string()).optional(),
    /** The users that the owner was last seen to run as. */
    uids: z.array(z.number().int()).default([]),
  }),
)
export type Claims = z.infer<typeof claimsSchema>
type Claim = Claims[string]['ports'][number]

/** How one owner uses the host's ports now. */
export interface Observation {
  readonly name: string
  /** Identifies the running release and its settings. Undefined if the app is not deployed here, which ends its claims. */
  readonly version: string | undefined
  readonly listening: readonly PortRange[]
  /** The users of its listening sockets and of the last process that fleetd started for it. */
  readonly uids: readonly number[]
  /** A container's ports, and FLEET_PORT. They were checked before the app started, so they are always claimed. */
  readonly published: readonly PortRange[]
  readonly declared: readonly PortRange[]
  /** Whether this version has been healthy for long enough to have opened all its ports. */
  readonly isSettled: boolean
  readonly mayTake: readonly string[] | undefined
}

export interface Conflict {
  readonly port: number
  readonly owner: string
}

const claimsOf = (claims: Claims, name: string): Claim[] => (Object.hasOwn(claims, name) ? claims[name]!.ports : [])

export const portsOf = (claims: Claims, name: string): PortRange[] => claimsOf(claims, name).map(({ range }) => range)

/** Lists the owners whose ports an app may not take. */
export function rivalsOf(claims: Claims, name: string, mayTake: readonly string[] | undefined): string[] {
  return mayTake === undefined ? [] : Object.keys(claims).filter(other => other !== name && !mayTake.includes(other))
}

/** Finds a port in `range` that belongs to one of `owners`. */
export function conflictIn(claims: Claims, range: PortRange, owners: readonly string[]): Conflict | undefined {
  for (const owner of owners) {
    const port = firstShared(range, portsOf(claims, owner))
    if (port !== undefined) return { port, owner }
  }
  return undefined
}

/** Returns the new claims, and the apps that listen on a port that they may not take. */
export function updateClaims(
  claims: Claims,
  seen: readonly Observation[],
): { claims: Claims; blocked: Map<string, Conflict> } {
  const deployed = seen.filter(({ version }) => version !== undefined).map(({ name }) => name)
  const blocked = new Map<string, Conflict>()
  const contested: PortRange[] = []
  const takenOver: PortRange[] = []
  const inUse = seen.map(({ name, listening, published, mayTake }) => {
    const isNew = (range: PortRange): boolean => !overlaps(range, portsOf(claims, name))
    const rivals = rivalsOf(claims, name, mayTake).filter(other => deployed.includes(other))
    const allowed = listening.filter(range => {
      const conflict = isNew(range) ? conflictIn(claims, range, rivals) : undefined
      if (conflict === undefined) return true
      blocked.set(name, conflict)
      contested.push(range)
      return false
    })
    if (mayTake === undefined) takenOver.push(...[...published, ...allowed].filter(isNew))
    return [...published, ...allowed]
  })

  const entries = seen.map(({ name, version, declared, isSettled, mayTake, uids }, at): [string, Claims[string]] => {
    const restriction = mayTake && { mayTake: [...mayTake] }
    if (version === undefined) return [name, { ports: [], uids: [...uids], ...restriction }]
    const isWanted = (claim: Claim): boolean =>
      !isSettled || claim.version === version || overlaps(claim.range, [...declared, ...contested])
    const unused = claimsOf(claims, name).filter(({ range }) => !overlaps(range, [...inUse[at]!, ...takenOver]))
    const ports = [...inUse[at]!.map(range => ({ range, version })), ...unused.filter(isWanted)]
    const lastUids = uids.length > 0 ? [...new Set(uids)] : (claims[name]?.uids ?? [])
    return [name, { ports: ports.slice(0, MAX_CLAIMS), uids: lastUids, ...restriction }]
  })
  return { claims: Object.fromEntries(entries), blocked }
}
