// On the fleet's first few hosts: gathers the facts, and announces what the reporter's state machine returns.
import type { MemberSnapshot } from '../../membership/index.ts'
import type { AlertMessage, Digest, Millis, NodeId } from '../../protocol/index.ts'
import {
  type AlertTable,
  type Announcement,
  appsOf,
  FailoverLog,
  type GroupFacts,
  inTurnOrder,
  isDiskFull,
  isInMinority,
  type LedgerValue,
  MAX_REPORTERS,
  messagesOf,
  Reporter,
  type Trouble,
  takesPart,
  troublesIn,
  type WatchedSettings,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { withDeadline } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Ledger } from '../ledger/index.ts'
import { readableSettingsOf } from '../rollout/apps/index.ts'
import { labelsOf } from '../rollout/index.ts'
import { type EvidenceSources, withEvidence } from './evidence.ts'

/** Trouble also comes with time alone, as when a job is overdue. */
const REFRESH_MS = 10_000
/** How long a ledger may stay unknown before its group counts as having no quorum. */
const UNREADABLE_MS = 20_000
const MANIFEST_TIMEOUT_MS = 10_000

export interface WatchSources extends EvidenceSources {
  readonly ledger: Pick<Ledger, 'known' | 'follow' | 'subscribe' | 'plans'>
}

interface WatchInit extends WatchSources {
  readonly table: AlertTable
  readonly signal: AbortSignal
  announce(message: AlertMessage): Promise<void>
}

/** One group's troubles, and what they were derived from. */
interface Survey {
  readonly members: readonly MemberSnapshot[]
  readonly value: LedgerValue | undefined
  readonly at: Millis
  readonly troubles: readonly Trouble[]
  readonly watchedSince: Millis
  readonly settings: Map<Digest, WatchedSettings | 'loading'>
}

/** The members that have not left. The lists of the groups are cached, unlike that of the fleet. */
const presentMembers = ({ directory }: Pick<NodeContext, 'directory'>): MemberSnapshot[] =>
  directory.groups().flatMap(group => directory.inGroup(group))

export class Watch {
  private readonly reporter: Reporter
  private readonly failovers = new FailoverLog()
  private surveys = new Map<string, Survey>()
  private reporters: readonly NodeId[] = []
  private isAnnouncing = false

  constructor(
    private readonly node: NodeContext,
    private readonly init: WatchInit,
  ) {
    this.reporter = new Reporter(node.network.self, init.table)
    // Every host does this, since it may become a reporter through the very failure that causes a failover.
    init.ledger.subscribe(value => this.failovers.observe(value, node.directory, wallClock()))
  }

  heard(): void {
    this.reporter.heard(this.node.now())
  }

  /** A host that has had no quorum since it started may not have heard of the other members. */
  private knowsFleet(): boolean {
    return this.init.ledger.known(this.node.labels().group) !== undefined
  }

  mayBeCutOff(): boolean {
    return !this.knowsFleet() || isInMinority(presentMembers(this.node))
  }

  look(): void {
    const { directory, network, trust, now } = this.node
    if (this.isSurelyNoReporter()) return
    const members = presentMembers(this.node)
    this.reporters = inTurnOrder(members)
      .slice(0, MAX_REPORTERS)
      .map(({ id }) => id)
    const groups = this.reporters.includes(network.self) ? directory.groups().filter(directory.sizeOf) : []
    this.surveys = new Map(groups.map(group => [group, this.survey(group)]))
    if (groups.length === 0) return
    const due = this.reporter.look(
      { steady: now(), wall: wallClock() },
      {
        fleet: trust.demand().fleet,
        reporters: this.reporters,
        troubles: [...this.surveys.values()].flatMap(({ troubles }) => troubles),
        members,
        isInMinority: this.mayBeCutOff(),
        canJudge: group =>
          this.knowsFleet() && (this.init.ledger.known(group) !== undefined || !groups.includes(group)),
      },
    )
    if (due.length > 0 && !this.isAnnouncing) void this.announce(due)
  }

  /** Spares most hosts a pass over all members: the reporters that they last found are still fit for it. */
  private isSurelyNoReporter(): boolean {
    const { directory, network, labels } = this.node
    if (labels().class === 'intermittent') return true
    if (this.reporters.length < MAX_REPORTERS || this.reporters.includes(network.self)) return false
    return this.reporters.map(directory.find).every(member => takesPart(member) && !isDiskFull(member!))
  }

  private survey(group: string): Survey {
    const { directory, now, fleetClock } = this.node
    const { ledger } = this.init
    const [members, value, last] = [directory.inGroup(group), ledger.known(group), this.surveys.get(group)]
    // Another group's host may be one of this group's voters.
    const hasVoterDown = value?.voters.some(voter => directory.find(voter)?.status !== 'alive') !== false
    const isSame = last?.members === members && last.value === value && now() - last.at < REFRESH_MS
    if (isSame && !hasVoterDown && !last.troubles.some(({ kind }) => kind === 'quorum-lost')) return last
    ledger.follow(group)
    const watchedSince = last?.watchedSince ?? now()
    const settings = this.settingsFor(value, last?.settings)
    const facts: GroupFacts = {
      group,
      members,
      ledger: value ?? (now() - watchedSince > UNREADABLE_MS ? 'unreadable' : undefined),
      plans: ledger.plans.get,
      now: { steady: now(), wall: fleetClock.now() },
      find: directory.find,
      labelsOf,
      settingsOf: image => [settings.get(image)].find(each => each !== 'loading'),
    }
    return { members, value, at: now(), troubles: troublesIn(facts, this.failovers), watchedSince, settings }
  }

  /** Keeps the settings of the apps' targets, and starts to fetch those that are missing. */
  private settingsFor(value: LedgerValue | undefined, settings: Survey['settings'] = new Map()): Survey['settings'] {
    const targets = new Set(value && appsOf(value).flatMap(({ target }) => target?.image ?? []))
    for (const image of settings.keys()) if (!targets.has(image)) settings.delete(image)
    for (const image of targets.difference(settings)) {
      settings.set(image, 'loading')
      void withDeadline(this.init.signal, MANIFEST_TIMEOUT_MS, signal => this.init.peers.manifest(image, signal))
        .catch(() => undefined)
        .then(manifest => {
          if (manifest === undefined) return void setTimeout(() => settings.delete(image), REFRESH_MS).unref()
          const run = manifest.release && readableSettingsOf(manifest.release)
          settings.set(image, { jobs: run?.jobs, services: run?.services })
        })
    }
    return settings
  }

  private async announce(due: readonly Announcement[]): Promise<void> {
    const { directory, network, log } = this.node
    this.isAnnouncing = true
    try {
      const changes = await withEvidence(due, this.init, directory, this.init.signal)
      for (const { status, severity, summary, cause, id } of changes)
        if (status === 'resolved') log.info({ event: 'alert-resolved', id }, `resolved: ${summary}`)
        else log.warn({ event: 'alert', id, severity }, `${summary}: ${cause}`)
      for (const message of messagesOf(changes, directory.find(network.self)!.name, wallClock()))
        await this.init.announce(message)
    } catch (error) {
      if (!this.init.signal.aborted) log.error({ err: error }, 'cannot announce alerts; will retry')
    } finally {
      this.isAnnouncing = false
    }
  }
}
