import { join } from 'node:path'
import type { Logger } from 'pino'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { readIfThere, writeDurably } from '../../base/state/index.ts'
import { AppGroup, isRoot, type PortLimits, userOf } from '../drivers/index.ts'
import {
  type Claims,
  type Conflict,
  claimsSchema,
  conflictIn,
  describeOwner,
  portsOf,
  rivalsOf,
  updateClaims,
} from './claims.ts'
import { Firewall } from './firewall.ts'
import { Listening, type PortOwner } from './listening.ts'
import { type PortRange, rangeOf } from './ranges.ts'

const CLAIMS_FILE = 'app-ports.json'
/** A host with no restricted app records claims too, so that it has them when the first such app arrives. */
const POLL_MS = { restricted: 2_000, otherwise: 30_000 }
const SETTLED_AFTER_MS = 60_000

export interface PortGuard extends PortLimits {
  /** Starts to follow the owners. Until then, as at boot and in standby, the stored claims apply. */
  watch(owners: () => Promise<PortOwner[]>): void
  portsOf(owner: string): readonly PortRange[]
  stop(): Promise<void>
}

export interface PortGuardInit {
  readonly dataDir: string
  readonly log: Logger
  /** Whether a deployer can run code in the app. Absent in standby, where the policy is not read. */
  isRestricted?(app: string): boolean
}

/** Returns undefined under an unprivileged daemon, whose programs all have the daemon's own rights. */
export async function openPortGuard(init: PortGuardInit): Promise<PortGuard | undefined> {
  const file = join(init.dataDir, CLAIMS_FILE)
  return isRoot() ? new Guard(file, await readClaims(file), init) : undefined
}

/** A missing or damaged file counts as empty. Running apps claim their ports again at once. */
async function readClaims(file: string): Promise<Claims> {
  try {
    return claimsSchema.parse(JSON.parse(String(await readIfThere(file))))
  } catch {
    return {}
  }
}

class Guard implements PortGuard {
  private readonly firewall = new Firewall()
  private readonly inTurn = createSerialQueue()
  private readonly listening = new Listening()
  /** When each version of an owner became healthy. */
  private healthySince = new Map<string, number>()
  /** The user of each app's last process. */
  private readonly startedAs = new Map<string, number>()
  private blocked = new Map<string, Conflict>()
  private owners: (() => Promise<PortOwner[]>) | undefined
  private readonly failing = new Set<string>()
  private timer: NodeJS.Timeout | undefined
  private stored: string

  constructor(
    private readonly file: string,
    private claims: Claims,
    private readonly init: PortGuardInit,
  ) {
    this.stored = JSON.stringify(claims)
    this.schedule()
  }

  watch(owners: () => Promise<PortOwner[]>): void {
    this.owners = owners
    void this.update()
  }

  async stop(): Promise<void> {
    clearTimeout(this.timer)
    this.timer = undefined
    await this.inTurn(async () => undefined)
  }

  portsOf = (owner: string): PortRange[] => portsOf(this.claims, owner)

  isClaimed(port: number, app: string): boolean {
    const others = Object.keys(this.claims).filter(owner => owner !== app)
    return ['tcp', 'udp'].some(protocol => conflictIn(this.claims, rangeOf({ port, protocol }), others) !== undefined)
  }

  refresh = (): Promise<void> => this.update()

  async confine(app: string, uid: number): Promise<string | undefined> {
    this.startedAs.set(app, uid)
    if (this.claims[app]?.mayTake === undefined && this.init.isRestricted?.(app) !== true) return undefined
    const cgroup = await this.attempt("cannot create an app's cgroup", () => new AppGroup(app).create())
    await this.update()
    return cgroup
  }

  problem(app: string): string | undefined {
    const { port, owner } = this.blocked.get(app) ?? {}
    return (
      owner &&
      `the program listens on port ${port}, which belongs to ${describeOwner(owner)}; an app with a deployer key may not take it, so choose another port`
    )
  }

  async warnings(app: string, pid: number): Promise<string[]> {
    const mayTake = this.claims[app]?.mayTake
    if (mayTake === undefined || (await userOf(pid)) === 0) return []
    const isConfined = (await AppGroup.appOf(pid)) === app
    const cause =
      this.firewall.problem ?? (isConfined ? undefined : `it is outside its cgroup; run "fleetctl restart ${app}"`)
    if (cause !== undefined) return [`fleetd cannot keep this app off the ports of other apps: ${cause}`]
    const rivals = rivalsOf(this.claims, app, mayTake)
    const [shared] = this.portsOf(app).flatMap(range => conflictIn(this.claims, range, rivals) ?? [])
    if (shared === undefined) return []
    return [
      `this app has a deployer key, and can receive the connections of ${describeOwner(shared.owner)} on port ${shared.port}; give one of them another port`,
    ]
  }

  private schedule(): void {
    const isRestricted = Object.values(this.claims).some(({ mayTake }) => mayTake !== undefined)
    clearTimeout(this.timer)
    this.timer = setTimeout(() => void this.update(), POLL_MS[isRestricted ? 'restricted' : 'otherwise']).unref()
  }

  private update(): Promise<void> {
    return this.inTurn(async () => {
      await this.attempt('cannot record which app listens on which port', () => this.record())
      await this.attempt('cannot load the firewall rules', () => this.firewall.apply(this.claims))
      if (this.timer !== undefined) this.schedule()
    })
  }

  /** Logs the first of a series of failures, and goes on: an error here must not keep a program from starting. */
  private async attempt<T>(message: string, step: () => Promise<T>): Promise<T | undefined> {
    try {
      const result = await step()
      this.failing.delete(message)
      return result
    } catch (error) {
      if (!this.failing.has(message)) this.init.log.warn({ err: error }, message)
      this.failing.add(message)
      return undefined
    }
  }

  private async record(): Promise<void> {
    if (this.owners === undefined) return
    const [owners, now] = [await this.listening.observe(await this.owners()), performance.now()]
    const keyOf = ({ name, version }: PortOwner): string => `${name} ${version}`
    const healthy = owners.filter(({ isHealthy }) => isHealthy).map(keyOf)
    this.healthySince = new Map(healthy.map(key => [key, this.healthySince.get(key) ?? now]))
    const seen = owners.map(owner => ({
      ...owner,
      uids: owner.uids.concat(this.startedAs.get(owner.name) ?? []),
      isSettled: now - (this.healthySince.get(keyOf(owner)) ?? now) >= SETTLED_AFTER_MS,
    }))
    const { claims, blocked } = updateClaims(this.claims, seen)
    this.claims = claims
    this.blocked = blocked
    const text = JSON.stringify(claims)
    if (text === this.stored) return
    await writeDurably(this.file, `${text}\n`)
    this.stored = text
  }
}
