// Keeps the holders of one of this host's repositories up to date, and replaces those that are lost.
import { join } from 'node:path'
import * as z from 'zod'
import {
  backoffMs,
  type Digest,
  fields,
  isReachable,
  LIMITS,
  type NodeId,
  type Snapshot,
  toFleetError,
} from '../../../protocol/index.ts'
import { chooseHolders, type HolderCandidate, type HolderRole, shareOf } from '../../../rollout/index.ts'
import { PLAIN_FILES, readRecord, writeDurably } from '../../base/state/index.ts'
import type { DataContext } from '../context.ts'
import type { DataPeers } from './peers.ts'
import type { Repository } from './repository.ts'
import { OFFER } from './wire.ts'

/** A holder that has been down for this long is replaced. */
const LOST_AFTER_MS = 60_000
/** A holder may have lost its copy without restarting. */
const REMIND_EVERY_MS = 5 * 60_000
const RETRY_MS = { first: 1_000, last: 60_000 }
/** After this many failed offers in a row, or one for lack of room, another host is tried for a while. */
const MAX_FAILURES = 4
const SET_ASIDE_MS = 10 * 60_000
/** Of a large group, only this many hosts besides the holders are asked whether they may have a share. */
const MAX_CANDIDATES = 32

const heldSchema = z.object({ role: z.enum(['copy', 'key']), sequence: fields.counter.nullable() })
const recordSchema = z.record(fields.nodeId, heldSchema)

interface Contact {
  isBusy: boolean
  /** The catalog, role and share of the last offer that the host took, and its daemon's epoch then. */
  taken?: string
  at: number
  failures: number
  isFull: boolean
  problem?: string | undefined
}

export interface CopiesWanted {
  /** Undefined if the app is not here, so that as many are kept as there were. */
  readonly copies: number | undefined
  /** The versions of the app's secrets. Undefined if the app is not here, so that no new share is given out. */
  readonly secrets: readonly Digest[] | undefined
}

export class Copies {
  private loaded: Promise<void> | undefined
  /** The most copies that there have been since the app's settings last said how many. */
  private count = 0
  private held = new Map<NodeId, z.infer<typeof heldSchema>>()
  private readonly contacts = new Map<NodeId, Contact>()
  private readonly admitted = new Map<NodeId, { readonly asked: string; readonly is: boolean }>()
  private chosen = new Map<NodeId, HolderRole>()
  private readonly file: string

  constructor(
    private readonly context: DataContext,
    private readonly peers: DataPeers,
    private readonly repository: Repository,
    private readonly onChange: () => void,
  ) {
    this.file = join(repository.path, 'holders.json')
  }

  private async load(): Promise<void> {
    const record = await readRecord(PLAIN_FILES, this.file, recordSchema).catch(() => undefined)
    this.held = new Map(Object.entries(record ?? {}) as [NodeId, z.infer<typeof heldSchema>][])
  }

  /** The hosts that have a snapshot, and are not lost. */
  holdersOf({ sequence }: Snapshot): NodeId[] {
    return [...this.held].flatMap(([node, held]) =>
      (held.sequence ?? -1) >= sequence && !this.isLost(node) ? node : [],
    )
  }

  /** Whether every chosen holder has the present catalog, or has failed to take it. */
  isSettled(): boolean {
    const isSettled = ([node, role]: [NodeId, HolderRole]): boolean =>
      this.contacts.get(node)?.taken === this.termsFor(node, role) ||
      (this.contacts.get(node)?.failures ?? 0) > 0 ||
      !isReachable(this.context.node.directory.find(node))
    return [...this.chosen].every(isSettled)
  }

  hasHolders(): boolean {
    return this.held.size > 0
  }

  problems(): string[] {
    return [...this.contacts.values()].flatMap(({ problem }) => problem?.slice(0, LIMITS.reason) ?? []).slice(0, 3)
  }

  /** Chooses the holders, and returns the offers that it has started. */
  async update(wanted: CopiesWanted): Promise<Promise<void>[]> {
    this.loaded ??= this.load()
    await this.loaded
    const { catalog } = this.repository
    const { directory, labels } = this.context.node
    this.count =
      wanted.copies ?? Math.max(this.count, [...this.held.values()].filter(({ role }) => role === 'copy').length)
    // After a restart, the member list takes a while to fill.
    const unknown = performance.now() > REMIND_EVERY_MS ? 'left' : undefined
    for (const node of [...this.held.keys(), ...this.contacts.keys()])
      if ((directory.find(node)?.status ?? unknown) === 'left') this.forget(node)
    const copies = catalog.state === 'deleted' ? 0 : this.count
    this.chosen = chooseHolders(
      catalog.repository,
      labels(),
      copies === 0 ? [] : await this.candidates(copies, wanted.secrets),
      copies,
    )
    // A copy is dropped only when those that replace it are whole.
    const whole = [...this.chosen].filter(([node]) => this.held.get(node)?.sequence === catalog.sequence).length
    const mayDrop = (node: NodeId): boolean => whole >= copies || this.held.get(node)?.role !== 'copy'
    return [...new Set([...this.chosen.keys(), ...this.held.keys()])].flatMap(node => {
      const role = this.chosen.get(node) ?? 'none'
      return (role === 'copy' || mayDrop(node)) && this.isDue(node, role) ? [this.offer(node, role)] : []
    })
  }

  private forget(node: NodeId): void {
    for (const map of [this.held, this.contacts, this.admitted]) map.delete(node)
  }

  private isLost(node: NodeId): boolean {
    const { directory, now } = this.context.node
    const member = directory.find(node)
    return (
      member === undefined || member.status === 'left' || (!isReachable(member) && now() - member.since > LOST_AFTER_MS)
    )
  }

  private async candidates(copies: number, secrets: CopiesWanted['secrets']): Promise<HolderCandidate[]> {
    const { network, node } = this.context
    const members = this.peers
      .members(this.repository.catalog.group)
      .filter(member => member.id !== network.self && !node.directory.isSpare(member))
      .filter(member => (this.held.has(member.id) ? !this.isLost(member.id) : isReachable(member) && !member.metered))
    // Take the first hosts of each zone in turn, so that no zone is left out.
    const seen = new Map<string, number>()
    const ranked = members.map(member => {
      seen.set(member.zone, (seen.get(member.zone) ?? 0) + 1)
      return { member, rank: this.held.has(member.id) ? 0 : seen.get(member.zone)! }
    })
    const few = ranked.sort((a, b) => a.rank - b.rank).slice(0, this.held.size + MAX_CANDIDATES)
    return Promise.all(
      few.map(async ({ member }) => {
        const contact = this.contacts.get(member.id)
        const isSetAside =
          contact !== undefined &&
          (contact.isFull || contact.failures >= MAX_FAILURES) &&
          performance.now() - contact.at < SET_ASIDE_MS
        return {
          node: member.id,
          zone: member.zone,
          role: this.held.get(member.id)?.role,
          isSteady: member.class !== 'intermittent' && member.drained === null,
          hasRoom: !isSetAside || members.length <= copies,
          isAdmitted: await this.isAdmitted(member.id, secrets),
        }
      }),
    )
  }

  private async isAdmitted(node: NodeId, secrets: readonly Digest[] | undefined): Promise<boolean> {
    const member = this.context.node.directory.find(node)
    const [known, asked] = [this.admitted.get(node), `${member?.epoch} ${secrets}`]
    if (secrets === undefined || !isReachable(member)) return known?.is ?? this.held.get(node)?.role === 'key'
    if (known?.asked === asked) return known.is
    const is = await this.context.secrets.mayHold(node, secrets, this.context.signal).catch(() => undefined)
    if (is !== undefined) this.admitted.set(node, { asked, is })
    return is ?? this.held.get(node)?.role === 'key'
  }

  /** A host with only a share needs no news of each snapshot. */
  private termsFor(node: NodeId, role: HolderRole | 'none'): string {
    const { sequence, apps } = this.repository.catalog
    return [
      role,
      role === 'key' ? apps : sequence,
      this.admitted.get(node)?.is,
      this.context.node.directory.find(node)?.epoch,
    ].join()
  }

  private isDue(node: NodeId, role: HolderRole | 'none'): boolean {
    const contact = this.contacts.get(node)
    if (!isReachable(this.context.node.directory.find(node)) || contact?.isBusy) return false
    if (contact === undefined) return true
    const waited = performance.now() - contact.at
    if (contact.failures > 0) return waited >= backoffMs(RETRY_MS, contact.failures - 1)
    return contact.taken !== this.termsFor(node, role) || waited >= REMIND_EVERY_MS
  }

  /** Never rejects. */
  private async offer(node: NodeId, role: HolderRole | 'none'): Promise<void> {
    const { repository, context } = this
    const contact = this.contacts.get(node) ?? { isBusy: true, at: 0, failures: 0, isFull: false }
    this.contacts.set(node, Object.assign(contact, { isBusy: true }))
    const [terms, catalog] = [this.termsFor(node, role), repository.statement!.bytes]
    try {
      // Note the holder first, so that a copy which is cut short is deleted in the end.
      if (role !== 'none' && this.held.get(node)?.role !== role) await this.note(node, { role, sequence: null })
      const key = role !== 'none' && this.admitted.get(node)?.is ? await repository.read('key') : undefined
      const offer = { catalog, role, share: key === undefined ? null : shareOf(key, node) }
      let answer = await this.peers.ask(node, OFFER, offer, context.signal)
      while (!answer.isDone) answer = await this.peers.ask(node, OFFER, offer, context.signal)
      await this.note(node, role === 'none' ? undefined : { role, sequence: answer.sequence })
      Object.assign(contact, { taken: terms, failures: 0, isFull: false, problem: undefined })
    } catch (error) {
      const { code, message } = toFleetError(error)
      const problem = `${context.node.directory.find(node)?.name ?? node} did not take a copy: ${message}`
      if (problem !== contact.problem && !context.signal.aborted)
        context.node.log.warn({ repository: repository.id }, problem)
      Object.assign(contact, { failures: contact.failures + 1, isFull: code === 'no-space', problem })
    }
    Object.assign(contact, { isBusy: false, at: performance.now() })
    this.onChange()
  }

  private async note(node: NodeId, held: z.infer<typeof heldSchema> | undefined): Promise<void> {
    if (JSON.stringify(held) === JSON.stringify(this.held.get(node))) return
    if (held === undefined) this.held.delete(node)
    else this.held.set(node, held)
    // A full disk must not keep snapshots from leaving it.
    await writeDurably(this.file, JSON.stringify(Object.fromEntries(this.held))).catch(() => undefined)
  }
}
