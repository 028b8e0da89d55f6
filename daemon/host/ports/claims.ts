// Decides who owns which port. A port belongs to the first app that listens on it. Declaring a port claims nothing,
// because a check may go to another app's port, and a service may be served by a proxy.
import * as z from 'zod'
import { firstShared, type PortRange, rangeSchema } from './ranges.ts'

/** The owner of the daemon's ports, and of the services in fleetd.yaml that name no layer. No app can have this name. */
export const HOST = '(host)'
/** Bounds the rules. An owner with more claims loses the ones that it has not used for longest. */
export const MAX_CLAIMS = 256

export const claimsSchema = z.record(
  z.string(),
  z.object({
    /** Each with the version of the owner that last listened there. */
    ports: z.array(z.object({ range: rangeSchema, version: z.string() })),
    /** Set if a deployer can run code in the app: the other owners whose ports the app may take. */
    mayTake: z.array(z.string()).optional(),
  }),
)
export type Claims = z.infer<typeof claimsSchema>

/** How one owner uses the host's ports now. */
export interface PortUse {
  readonly name: string
  /** Identifies the running release. Undefined if the app is not deployed here, which ends its claims. */
  readonly version: string | undefined
  readonly listening: readonly PortRange[]
  /** A container's ports. They were checked before the container started, so they are always claimed. */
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

export const portsOf = (claims: Claims, name: string): PortRange[] =>
  Object.hasOwn(claims, name) ? claims[name]!.ports.map(({ range }) => range) : []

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

const overlaps = (range: PortRange, others: readonly PortRange[]): boolean => firstShared(range, others) !== undefined

/** Returns the new claims, and the apps that listen on a port that they may not take. */
export function updateClaims(
  claims: Claims,
  uses: readonly PortUse[],
): { claims: Claims; blocked: Map<string, Conflict> } {
  const blocked = new Map<string, Conflict>()
  const deployed = new Set(uses.filter(({ version }) => version !== undefined).map(({ name }) => name))

  function claimedBy({ name, listening, published, mayTake }: PortUse): PortRange[] {
    const own = portsOf(claims, name)
    const rivals = rivalsOf(claims, name, mayTake).filter(other => deployed.has(other))
    const allowed = listening.filter(range => {
      const conflict = overlaps(range, own) ? undefined : conflictIn(claims, range, rivals)
      if (conflict !== undefined) blocked.set(name, conflict)
      return conflict === undefined
    })
    return [...published, ...allowed]
  }

  const claimed = uses.map(claimedBy)
  const inUse = claimed.flat()
  const entries = uses.map(({ name, version, declared, isSettled, mayTake }, at): [string, Claims[string]] => {
    if (version === undefined) return [name, { ports: [], ...(mayTake && { mayTake: [...mayTake] }) }]
    const current = claimed[at]!
    const unused = (Object.hasOwn(claims, name) ? claims[name]!.ports : []).filter(
      ({ range }) => !overlaps(range, current),
    )
    // An app that is down or starting keeps all its ports. Later, it loses one that another owner has taken over, or
    // that only an earlier release wanted.
    const kept = unused.filter(
      claim =>
        !isSettled || (!overlaps(claim.range, inUse) && (claim.version === version || overlaps(claim.range, declared))),
    )
    const ports = [...current.map(range => ({ range, version })), ...kept].slice(0, MAX_CLAIMS)
    return [name, { ports, ...(mayTake && { mayTake: [...mayTake] }) }]
  })
  return { claims: Object.fromEntries(entries), blocked }
}
