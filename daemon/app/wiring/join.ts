import { isDeepStrictEqual } from 'node:util'
import { type MemberEvent, type MemberView, PROFILES, type SelfRecord } from '../../../membership/index.ts'
import {
  claimLaunch,
  type DocumentKind,
  decodeDocument,
  encodeDocument,
  FEATURES,
  FleetError,
  genesisVotersOf,
  type InviteToken,
  type LaunchToken,
  millis,
  openKeptRecovery,
  openRecovery,
  type Recovery,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { refusals } from '../../cluster/audit/index.ts'
import { createEvents, type Events } from '../../cluster/events/index.ts'
import { createMembers, type Members } from '../../cluster/members/index.ts'
import { createMemberWords } from '../../cluster/members/serf-events.ts'
import { boundBy, type Labels } from '../../cluster/trust/index.ts'
import { type Config, changedTags, DEFAULT_LABELS } from '../../config/index.ts'
import type { Handlers } from '../../host/handlers/index.ts'
import type { Services } from '../../host/services/index.ts'
import type { Orders } from '../../images/replicas/index.ts'
import type { Groups, Local } from '../../ledger/index.ts'
import type { Ledgers } from '../../ledger/registers.ts'
import { enterGroup } from '../../rollout/home-group.ts'
import type { Rollouts } from '../../rollout/index.ts'
import type { Ground } from './context.ts'
import { keepTags, recallTags } from './kept-tags.ts'

/** This node's standing in its fleet: how it becomes a member, what it says of itself, and which of the fleet's documents it obeys. */
export interface Standing {
  /** Undefined while the daemon belongs to no fleet. */
  events(): Events | undefined
  /** Makes this node a member, and starts to take part. */
  enter(token: InviteToken): Promise<void>
  /** Starts to take part, with the certificate that is there. */
  takePart(): Promise<void>
  /** Takes a policy or a revocation, wherever it came from, and tells the audit log when it was news. */
  acceptPolicy(statement: Uint8Array): Promise<void>
  acceptRevocation(statement: Uint8Array): Promise<void>
  /** Takes an operator's word on a ledger whose voters are lost, which is on disk; the audit log is told when it is news. Throws `unauthorized`. */
  acceptRecovery(statement: Statement<Recovery>): void
  /** Takes up those settings of the next configuration that can change while it runs (RELOADABLE). Throws `refused` when the invite forbids a tag. */
  reload(next: Config): void
  /** Gives this node other tags, which it has after a restart too. Throws `unauthorized` where its invite does not allow them. */
  changeTags(tags: Readonly<Record<string, string>>): Promise<void>
  close(): Promise<void>
}

export interface StandingParts {
  readonly handlers: Handlers
  readonly groups: Groups
  readonly ledgers: Ledgers
  readonly local: Local
  readonly rollouts: Rollouts
  readonly services: Services
  readonly copyOrders: Orders
  /** What the host may be out of service for, in a sentence. */
  readonly bound: () => string | undefined
}

/**
 * How long this daemon may have been gone before it was started: who failed in that time may have been told to nobody here, and is told, maybe for the second time.
 * Who failed earlier is no news to those whom a handler wakes. Milliseconds.
 */
const RESTARTED_WITHIN = 10 * 60_000

export function createStanding(
  ground: Ground,
  { handlers, groups, ledgers, local, rollouts, services, copyOrders, bound }: StandingParts,
): Standing {
  const { config, version, dataDir, network, trust, roster, happenings, present, audit, now, random, log } = ground
  const { launched } = ground
  let events: Events | undefined
  let entering: Promise<void> | undefined

  const replacedBy = (token: LaunchToken): SelfRecord['replaces'] => {
    const { fleet, body } = token.launch
    if (fleet !== trust.demand().fleet)
      throw new FleetError(
        'refused',
        `this host was launched in the place of one of fleet ${fleet.slice(0, 12)}, and joins fleet ${trust.demand().fleet.slice(0, 12)}: give it an invite of the former`,
      )
    return { node: body.node, host: body.host, claim: claimLaunch(token, network.self, now()).bytes }
  }

  const memberWords = createMemberWords(millis(now() - RESTARTED_WITHIN))
  const tellMember = (event: MemberEvent, member: MemberView): void => {
    const word = memberWords(event, member)
    if (word !== undefined) happenings.tell({ type: 'members', event: word, members: [member] })
  }

  /** Rejects when the disk does not take what it changes: then it is to be taken again. */
  const takeDocument = async (document: Uint8Array, before: boolean): Promise<void> => {
    try {
      const { kind, statement } = decodeDocument(document)
      await take(kind, statement, before)
    } catch (error) {
      if (isOfDisk(error)) throw error
      log.error({ err: error }, 'a document could not be taken')
    }
  }
  const take = async (kind: DocumentKind, statement: Uint8Array, before: boolean): Promise<void> => {
    switch (kind) {
      case 'plan':
        return void rollouts.acceptPlan(statement, before)
      case 'policy':
        return standing.acceptPolicy(statement).catch(error => {
          // Otherwise it is one of the chain, seen before.
          if (isOfDisk(error)) throw error
        })
      case 'revocation':
        return standing.acceptRevocation(statement)
      case 'recovery':
        return standing.acceptRecovery((before ? openKeptRecovery : openRecovery)(trust.demand(), statement))
      case 'copies':
        return copyOrders.take(statement, before)
      default:
        return kind satisfies never
    }
  }

  /** What a member does from the first moment on. */
  const begin = async (members: Members, group: string): Promise<void> => {
    // One that was in force here before anybody was told of it, when the daemon or the disk failed, is told of now.
    for (const { bytes } of trust.demand().chain.slice(1)) await members.addDocument(encodeDocument('policy', bytes))
    const isFounder =
      genesisVotersOf(trust.demand(), group)?.includes(network.self) === true &&
      (await dataDir.peers.load()).length === 0
    events = await createEvents({
      ...{ network, trust, happenings, isFounder, directory: dataDir.path, now, random, log },
      knows: members.knows,
    })
    handlers.follow(events)
    for (const peer of network.links()) events.network.linkUp(peer)
    tellMember('join', members.find(network.self)!)
    for (const node of trust.demand().revoked.keys()) {
      members.revoked(node)
      events.revoked(node)
    }
    ground.vitals.changed()
    // After the documents: the plans that it may carry out are among them.
    await local.start()
    groups.follow(group)
    // After the documents: what is voted in goes by the recoveries among them.
    for (const each of await ledgers.recall()) groups.follow(each)
  }

  const standing: Standing = {
    events: () => events,
    async enter(token) {
      // Before it is a member for good: with another invite it can still become one.
      const known = trust.authority()
      if (known === undefined)
        assertKept(present.labels.tags, boundBy(token.invite.body, present.labels, DEFAULT_LABELS).tags)
      // A host that was away while operators changed meets nobody who believes the old ones.
      else if (known.fleet === token.fleet)
        for (const policy of token.chain.slice(known.chain.length)) await standing.acceptPolicy(policy)
      const isNew = await trust.enter(token, present.labels)
      if (isNew) roster.members()?.changeRecord({ certificate: trust.credentials()!.certificate })
      // Two that join at once are one member.
      if (roster.members() === undefined) {
        entering ??= standing.takePart().finally(() => {
          entering = undefined
        })
        await entering
      }
      if (token.bootstrap.length > 0) roster.members()!.join(token.bootstrap)
    },
    async takePart() {
      const tags = await recallTags(dataDir, present.labels.tags)
      const labels = trust.bound({ ...present.labels, tags }, DEFAULT_LABELS)
      const overruled = overruledIn(tags, labels.tags)
      if (overruled !== undefined) log.warn(overruled)
      await enterGroup(dataDir, labels.group, bound())
      present.labels = labels
      const offered = services.offered()
      const record = {
        name: config.name,
        addresses: [...network.addresses()],
        class: labels.class,
        zone: labels.zone,
        group: labels.group,
        tags: labels.tags,
        version,
        features: [...FEATURES],
        certificate: trust.credentials()!.certificate,
        ...(launched === undefined ? {} : { replaces: replacedBy(launched) }),
        ...(offered === undefined ? {} : { services: offered }),
      } as SelfRecord
      const members = await createMembers({
        network,
        trust,
        store: dataDir,
        profile: PROFILES[config.profile](),
        epoch: dataDir.epoch,
        record,
        now,
        exactNow: ground.exactNow,
        random,
        log,
        isGoneBy: plan => groups.isGoneBy(plan),
        onEvent(event, member) {
          log[event === 'update' ? 'debug' : 'info'](
            { event: `member-${event}`, node: member.id, name: member.name },
            `${member.name}: ${event}`,
          )
          tellMember(event, member)
        },
        onDocument: takeDocument,
        onRefused: refusals(audit.note, rollouts.refuseForged),
      })
      roster.entered(members)
      try {
        await begin(members, labels.group)
      } catch (error) {
        // Whoever joins once more begins anew, and does not find half of it.
        members.stop()
        await events?.close()
        events = undefined
        roster.entered(undefined)
        throw error
      }
    },
    async acceptPolicy(statement) {
      if (!(await trust.acceptPolicy(statement))) return
      roster.members()?.askAgain()
      rollouts.policyChanged()
      const { chain, policy } = trust.demand()
      ground.latest.signed(chain.at(-1)!.clock)
      const signers = chain.at(-1)!.signers.join(' ')
      audit.note({
        kind: 'policy',
        by: signers,
        text: `policy ${policy.version} is in force`,
        detail: { policy: chain.at(-1)!.id, version: `${policy.version}` },
      })
    },
    async acceptRevocation(statement) {
      const node = await trust.acceptRevocation(statement)
      if (node === undefined) return
      roster.members()?.revoked(node)
      events?.revoked(node)
      const { body, signers, id } = trust.demand().revoked.get(node)!
      audit.note({
        kind: 'revocation',
        subject: node,
        by: signers.join(' '),
        text: `node ${node} is put out for good: ${body.reason}`,
        detail: { revocation: id },
      })
    },
    acceptRecovery({ id, body, signers }) {
      if (!ledgers.acceptRecovery(body)) return
      audit.note({
        kind: 'recovery',
        subject: body.group,
        by: signers.join(' '),
        text: `the ledger of group ${body.group} goes on without ${body.lost.length} lost voters: ${body.reason}`,
        detail: { recovery: id, epoch: `${body.epoch}` },
      })
    },
    reload(next) {
      const { labels, settings } = present
      const members = roster.members()
      const tags = changedTags(settings.tag, next.tag, members?.record().tags ?? labels.tags)
      // Checked first: what is refused must leave all as it was.
      const bound =
        trust.authority() === undefined ? { ...labels, tags } : trust.bound({ ...labels, tags }, DEFAULT_LABELS)
      assertKept(tags, bound.tags)
      if (!isDeepStrictEqual(settings.tag, next.tag)) {
        members?.changeRecord({ tags: bound.tags })
        present.labels = bound
        recallTags(dataDir, next.tag).catch(error => log.warn({ err: error }, 'tags may differ after the next start'))
      }
      handlers.configure(next)
      present.settings = next
    },
    async changeTags(tags) {
      roster.members()!.changeRecord({ tags })
      present.labels = { ...present.labels, tags }
      await keepTags(dataDir, present.settings.tag, tags)
    },
    async close() {
      roster.members()?.stop()
      await events?.close()
    },
  }
  return standing
}

/** It is full, or does not write for another reason that may pass. */
const isOfDisk = (error: unknown): boolean => ['no-space', 'unavailable'].includes(toFleetError(error).code)

/** A tag that is configured otherwise than the invite has it, in a sentence. */
function overruledIn(configured: Labels['tags'], bound: Labels['tags']): string | undefined {
  const key = Object.keys(configured).find(name => bound[name] !== configured[name])
  if (key === undefined) return undefined
  return `tag ${key}=${configured[key]} is configured, and this host's invite has ${key}=${bound[key]}, which holds: take it out of the configuration, or ask for another invite`
}

/** Throws `unauthorized` where the invite has another value for a tag. */
function assertKept(configured: Labels['tags'], bound: Labels['tags']): void {
  const overruled = overruledIn(configured, bound)
  if (overruled !== undefined) throw new FleetError('unauthorized', overruled)
}
