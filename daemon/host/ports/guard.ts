import { join } from 'node:path'
import type { Logger } from 'pino'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { readIfThere, writeDurably } from '../../base/state/index.ts'
import { AppGroup, isRoot, type PortLimits } from '../drivers/index.ts'
import {
  type Claims,
  type Conflict,
  claimsSchema,
  conflictIn,
  HOST,
  type PortUse,
  portsOf,
  rivalsOf,
  updateClaims,
} from './claims.ts'
import { Firewall } from './firewall.ts'
import { createListeningLookup, type Listening } from './listening.ts'
import type { PortRange } from './ranges.ts'

const CLAIMS_FILE = 'app-ports.json'
/** A host with no restricted app records claims too, so that it has them when the first such app arrives. */
const POLL_MS = { restricted: 2_000, otherwise: 30_000 }
const SETTLED_AFTER_MS = 60_000

export interface PortOwner extends Listening, Omit<PortUse, 'listening' | 'isSettled'> {
  readonly isHealthy: boolean
}

export interface PortSurvey {
  owners(): Promise<PortOwner[]>
  /** Whether a deployer can run code in the app. */
  isRestricted(app: string): boolean
}

export interface PortGuard extends PortLimits {
  /** Starts to follow the owners. Until then, as at boot and in standby, the stored claims apply. */
  watch(survey: PortSurvey): void
  portsOf(owner: string): readonly PortRange[]
  stop(): Promise<void>
}

const describe = (owner: string): string => (owner === HOST ? 'the host' : `app ${owner}`)

/** Returns undefined under an unprivileged daemon, whose programs all have the daemon's own rights. */
export async function openPortGuard(dataDir: string, log: Logger): Promise<PortGuard | undefined> {
  const file = join(dataDir, CLAIMS_FILE)
  return isRoot() ? new Guard(file, await readClaims(file), log) : undefined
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
  private readonly listening = createListeningLookup()
  /** When each version of an owner became healthy. */
  private healthySince = new Map<string, number>()
  private blocked = new Map<string, Conflict>()
  private survey: PortSurvey | undefined
  private timer: NodeJS.Timeout | undefined
  private stored: string

  constructor(
    private readonly file: string,
    private claims: Claims,
    private readonly log: Logger,
  ) {
    this.stored = JSON.stringify(claims)
    this.schedule()
  }

  watch(survey: PortSurvey): void {
    this.survey = survey
    void this.poll()
  }

  async stop(): Promise<void> {
    clearTimeout(this.timer)
    this.timer = undefined
    await this.inTurn(async () => undefined)
  }

  portsOf = (owner: string): PortRange[] => portsOf(this.claims, owner)

  async confine(app: string): Promise<string | undefined> {
    if (!(this.survey?.isRestricted(app) ?? this.claims[app]?.mayTake !== undefined)) return undefined
    return this.inTurn(async () => {
      await this.update()
      const cgroup = await new AppGroup(app).create().catch(error => {
        this.log.error({ err: error, app }, "cannot create the app's cgroup; starting its program without one")
        return undefined
      })
      await this.firewall.apply(this.claims, true)
      return cgroup
    })
  }

  problem(app: string): string | undefined {
    const { port, owner } = this.blocked.get(app) ?? {}
    return (
      owner &&
      `the program listens on port ${port}, which belongs to ${describe(owner)}; an app with a deployer key may not take it, so choose another port`
    )
  }

  async warnings(app: string, pid: number): Promise<string[]> {
    const mayTake = this.claims[app]?.mayTake
    if (mayTake === undefined) return []
    const isConfined = (await AppGroup.appOf(pid)) === app
    const cause =
      this.firewall.problem ?? (isConfined ? undefined : `it started earlier; run "fleetctl restart ${app}"`)
    if (cause !== undefined) return [`fleetd cannot keep this app off the ports of other apps: ${cause}`]
    const rivals = rivalsOf(this.claims, app, mayTake)
    const [shared] = this.portsOf(app).flatMap(range => conflictIn(this.claims, range, rivals) ?? [])
    if (shared === undefined) return []
    return [
      `this app has a deployer key, and can receive the connections of ${describe(shared.owner)} on port ${shared.port}; give one of them another port`,
    ]
  }

  private schedule(): void {
    const isRestricted = Object.values(this.claims).some(({ mayTake }) => mayTake !== undefined)
    clearTimeout(this.timer)
    this.timer = setTimeout(() => void this.poll(), POLL_MS[isRestricted ? 'restricted' : 'otherwise']).unref()
  }

  private poll(): Promise<void> {
    return this.inTurn(async () => {
      await this.update()
      await this.firewall.apply(this.claims)
    })
  }

  /** Never rejects, because an error here must not keep a program from starting. */
  private async update(): Promise<void> {
    try {
      if (this.survey !== undefined) await this.record(await this.survey.owners())
    } catch (error) {
      this.log.warn({ err: error }, 'cannot record which app listens on which port')
    }
    if (this.timer !== undefined) this.schedule()
  }

  private async record(owners: readonly PortOwner[]): Promise<void> {
    const [now, listening] = [performance.now(), await this.listening(owners)]
    const keyOf = ({ name, version }: PortOwner): string => `${name} ${version}`
    const healthy = owners.filter(({ isHealthy }) => isHealthy).map(keyOf)
    this.healthySince = new Map(healthy.map(key => [key, this.healthySince.get(key) ?? now]))
    const uses = owners.map(owner => ({
      ...owner,
      listening: listening.get(owner.name)!,
      isSettled: now - (this.healthySince.get(keyOf(owner)) ?? now) >= SETTLED_AFTER_MS,
    }))
    const { claims, blocked } = updateClaims(this.claims, uses)
    this.claims = claims
    this.blocked = blocked
    const text = JSON.stringify(claims)
    if (text === this.stored) return
    await writeDurably(this.file, `${text}\n`)
    this.stored = text
  }
}
