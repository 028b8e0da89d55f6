// The new host's part of a move. The data waits in a directory of its own, and takes its place only after the commit.
import { existsSync } from 'node:fs'
import { readdir, rm, stat, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, FleetError, type NodeId, toFleetError, type Use, useOf } from '../../../protocol/index.ts'
import { erase, isArriving, isMoveUnderWay, isOver } from '../../../rollout/index.ts'
import { exclusively } from '../../base/serial-queue.ts'
import { PLAIN_FILES, readRecord, unlessMissing, writeDurably } from '../../base/state/index.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import { resolved, StackData, volumeContents } from '../../host/drivers/index.ts'
import type { Channel } from '../../network/index.ts'
import type { RequestOf } from '../../network/rpc/define.ts'
import { setAside } from '../aside.ts'
import { makeDirectory } from '../capture.ts'
import type { DataContext, Move } from '../context.ts'
import { destinationAt, withCopier } from '../copy/copier.ts'
import { workRoot } from '../data-set.ts'
import type { DataParts } from '../parts.ts'
import { REQUEST_TIMEOUT_MS } from '../repositories/wire.ts'
import { assertNoLink, type Replacement } from '../restore/layout.ts'
import { isRenamed, replacedOf, swap, writeJournal } from '../restore/swap.ts'
import { assertRoom, diskUse } from '../room.ts'
import {
  bridge,
  COMMIT,
  COPY_HEADER,
  COPY_SERVICE,
  type Content,
  contentSchema,
  type MoveRef,
  OFFER,
  POLL,
} from './wire.ts'

/** Written before the commit. It says that the directory has all the data of a move. */
const COMPLETE = 'complete.json'
/** The old host polls every second. */
const SILENCE_MS = 30_000
/** How long a partial copy waits for another attempt. */
const KEEP_MS = 10 * 60_000
const WAIT_MS = 1_000
const MIB = 1024 * 1024

export interface Admission {
  readonly image: Digest
  /** Unset if the host has a permit for a rollout that lists it. */
  readonly mustBePlaced: boolean
  onWait(reason: string): void
}

interface Session {
  readonly move: Move
  readonly content: Content
  readonly totalBytes: number
  readonly stop: AbortController
  readonly silence: NodeJS.Timeout
  copying?: Promise<void>
  isCommitting?: true
  bytes: number
}

const rootOf = (context: DataContext): string => join(dirname(workRoot(context)), '.moves')
const filesIn = (directory: string): string => join(directory, 'files')

export class Arrivals {
  /** By the first app of a move. */
  private readonly sessions = new Map<string, Session>()
  /** The apps whose release is unpacked, and starts as soon as their data is in place. */
  private readonly waiting = new Set<string>()
  private changed = Promise.withResolvers<void>()
  /** False once the directory is known to be empty. */
  hasFiles = true

  constructor(
    private readonly parts: DataParts,
    private readonly isLeaving: () => boolean,
  ) {}

  serve(): void {
    const { context, peers } = this.parts
    peers.serve(OFFER, (offer, from) => this.accept(offer, from).then(() => null))
    peers.serve(POLL, (ref, from) => this.isReady(this.sessionOf(ref, from)))
    peers.serve(COMMIT, (ref, from) => this.commit(this.sessionOf(ref, from)).then(() => null))
    context.network.acceptChannels(COPY_SERVICE, channel => {
      this.receive(channel).catch(() => channel.close({ discard: true }))
    })
  }

  ledgerChanged(): void {
    this.changed.resolve()
    this.changed = Promise.withResolvers()
  }

  async admit(app: string, { image, mustBePlaced, onWait }: Admission, signal: AbortSignal): Promise<void> {
    const { moves, network } = this.parts.context
    this.waiting.add(app)
    try {
      while (isArriving(moves.app(app), network.self)) {
        signal.throwIfAborted()
        onWait(this.describe(app))
        await unlessAborted(this.changed.promise, timeLimit(WAIT_MS, signal))
      }
    } finally {
      this.waiting.delete(app)
    }
    if (moves.app(app).moves === undefined) return
    if (mustBePlaced && !(await moves.isPlacedNow(app, network.self)))
      throw new FleetError('conflict', 'its data has not moved to this host')
    const { target, phase } = moves.app(app)
    if (mustBePlaced && isOver(phase) && target?.image !== image)
      throw new FleetError('conflict', 'another release has been deployed meanwhile')
    await this.settle()
  }

  /** Puts in place the data of the moves that are committed, and deletes what others have left. */
  settle(): Promise<void> {
    const root = rootOf(this.parts.context)
    if (!this.hasFiles) return Promise.resolve()
    return exclusively(root, async () => {
      const names = (await unlessMissing(readdir(root))) ?? []
      this.hasFiles = names.length > 0
      for (const name of names) await this.settleOne(name, join(root, name))
    })
  }

  private async settleOne(app: string, directory: string): Promise<void> {
    const { moves, network } = this.parts.context
    const content = await readRecord(PLAIN_FILES, join(directory, COMPLETE), contentSchema, "check the app's data")
    const record = moves.app(app).moves
    if (content && record?.arrived.some(({ node, id }) => node === network.self && id === content.id))
      return this.install(directory, content)
    const isOpen = isArriving(moves.app(app), network.self) || (content && (record?.last ?? 0) < content.id)
    if (!isOpen && Date.now() - (await stat(directory)).mtimeMs > KEEP_MS) await erase(directory)
  }

  private isReady({ move }: Session): boolean {
    if (!move.apps.every(app => isMoveUnderWay(this.parts.context.moves.app(app), move)))
      throw new FleetError('conflict', 'the move was cancelled')
    return this.areWaiting(move.apps)
  }

  areWaiting(apps: readonly string[]): boolean {
    return apps.every(app => this.waiting.has(app))
  }

  /** Commits a failover, whose data `fill` unpacks. */
  async restore(
    move: Move,
    stack: string | null,
    signal: AbortSignal,
    fill: (work: string, target: string) => Promise<void>,
  ): Promise<void> {
    const reported = this.parts.context.node.directory.find(move.from)?.layers ?? []
    const completed = move.apps.filter(app => reported.some(each => each.layer === app && each.completed === 'program'))
    const content = { id: move.id, apps: [...move.apps], stack, volumes: [], completed }
    const { mounted } = await this.releasesOf(content, signal)
    await this.assertVacant(content)
    await this.settle()
    await erase(this.directoryOf(content))
    const directory = await this.open(content)
    await fill(directory, filesIn(directory))
    await assertNoLink(join(filesIn(directory), 'volumes'))
    const found = (await unlessMissing(readdir(join(filesIn(directory), 'volumes')))) ?? []
    await this.complete(move, { ...content, volumes: found.filter(name => mounted.has(name)) })
  }

  private open(content: Content): Promise<string> {
    const directory = this.directoryOf(content)
    return exclusively(rootOf(this.parts.context), async () => {
      this.hasFiles = true
      await makeDirectory(filesIn(directory))
      await rm(join(directory, COMPLETE), { force: true })
      await utimes(directory, new Date(), new Date())
      return directory
    })
  }

  private describe(app: string): string {
    const { moves, node } = this.parts.context
    const session = [...this.sessions.values()].find(({ move }) => move.apps.includes(app))
    const from = node.directory.find(moves.app(app).moves!.current!.from)?.name ?? 'another host'
    if (moves.app(app).moves!.current!.isFailover) return `restoring the newest snapshot of ${from}`
    const amount = session && `, ${Math.floor(session.bytes / MIB)} of ${Math.ceil(session.totalBytes / MIB)} MiB`
    return `copying its data from ${from}${amount ?? ''}`
  }

  private directoryOf({ apps }: Content): string {
    return join(rootOf(this.parts.context), apps[0]!)
  }

  private sessionOf({ app, id }: MoveRef, from: NodeId): Session {
    const session = this.sessions.get(app)
    if (session?.move.id !== id || session.move.from !== from)
      throw new FleetError('unavailable', 'it knows of no such move, and may have restarted')
    session.stop.signal.throwIfAborted()
    session.silence.refresh()
    return session
  }

  private async accept({ bytes, ...content }: RequestOf<typeof OFFER>, from: NodeId): Promise<void> {
    const { context } = this.parts
    const signal = timeLimit(REQUEST_TIMEOUT_MS, context.signal)
    const move = { id: content.id, apps: content.apps, from, to: context.network.self }
    await context.moves.read(signal)
    await this.assertAllowed(move, content, signal)
    await this.assertVacant(content)
    await this.settle()
    const [app, directory] = [content.apps[0]!, this.directoryOf(content)]
    const earlier = this.sessions.get(app)
    earlier?.stop.abort(new FleetError('conflict', 'another move has begun'))
    await earlier?.copying
    await this.open(content)
    await assertRoom(context, directory, bytes - (await diskUse(directory, signal)))
    const stop = new AbortController()
    const silence = setTimeout(() => {
      stop.abort(new FleetError('timeout', 'the old host has fallen silent'))
      if (this.sessions.get(app)?.stop === stop) this.sessions.delete(app)
    }, SILENCE_MS).unref()
    this.sessions.set(app, { move, content, totalBytes: bytes, stop, silence, bytes: 0 })
  }

  /** The old host is trusted with the data of its own apps, and with nothing else. */
  private async assertAllowed(move: Move, content: Content, signal: AbortSignal): Promise<void> {
    const { moves } = this.parts.context
    for (const app of move.apps)
      if (!isMoveUnderWay(moves.app(app), move) || !(await moves.isPlacedNow(app, move.from)))
        throw new FleetError('conflict', `the ledger lists no such move of ${app}`)
    const { uses, mounted } = await this.releasesOf(content, signal)
    if (!content.volumes.every(name => mounted.has(name)))
      throw new FleetError('refused', "the move lists a volume that the apps' releases do not mount")
    const plan = moves.planOf(move)
    if (plan !== undefined) return moves.assertMayMove(plan, uses)
    for (const app of move.apps)
      if (!(await moves.matches(app))) throw new FleetError('refused', `it does not match the placement of ${app}`)
  }

  /** `mounted` has the names of the stack's volumes. */
  private async releasesOf(
    { apps, stack }: Content,
    signal: AbortSignal,
  ): Promise<{ uses: Use[]; mounted: Set<string> }> {
    const { ledger, node } = this.parts.context
    const [uses, mounted] = [[] as Use[], new Set<string>()]
    for (const app of apps) {
      const manifest = await ledger.target(app, signal)
      if (manifest?.release === undefined) throw new FleetError('unavailable', `it cannot get the release of ${app}`)
      const { run } = manifest.release
      if ((run.stack ?? null) !== stack) throw new FleetError('refused', `${app} is not in that stack`)
      for (const name of stack !== null && Array.isArray(run.sharedVolumes) ? run.sharedVolumes : [])
        if (/^\w[\w.-]*$/.test(name)) mounted.add(name)
      uses.push({ ...useOf(manifest), layer: app, group: node.labels().group })
    }
    return { uses, mounted }
  }

  private async assertVacant({ apps }: Content): Promise<void> {
    const { drivers, host } = this.parts.context
    if (this.isLeaving()) throw new FleetError('refused', 'it is leaving the fleet too')
    for (const app of apps) {
      const driver = drivers.get(app)
      if (driver?.current().digest !== undefined || driver?.dataControl?.heldFor() !== undefined)
        throw new FleetError('conflict', `it still has ${app} installed`)
      const conflict = await host.dataOwners?.conflict(app)
      if (conflict !== undefined) throw new FleetError('refused', conflict)
    }
  }

  private async receive(channel: Channel): Promise<void> {
    const { context, operations } = this.parts
    const frames = channel.frames[Symbol.asyncIterator]()
    const header = await unlessAborted(frames.next(), timeLimit(REQUEST_TIMEOUT_MS))
    const session = this.sessionOf(COPY_HEADER.decode(header?.value), channel.peer)
    if (session.copying !== undefined || session.isCommitting) throw new FleetError('conflict', 'it has been sent')
    const directory = this.directoryOf(session.content)
    const signal = AbortSignal.any([session.stop.signal, context.signal])
    const copy = async (): Promise<void> => {
      const job = { type: 'receive', to: await destinationAt(context, filesIn(directory)) } as const
      await withCopier(context, job, signal, async copier => {
        void bridge(context, { channel, frames }, copier.peer!, signal)
        for (;;)
          await copier.pass(undefined, bytes => Object.assign(session, { bytes: Math.min(bytes, session.totalBytes) }))
      })
    }
    session.copying = operations.own(copy()).catch(async error => {
      session.stop.abort(error)
      if (toFleetError(error).code === 'no-space') await erase(directory).catch(() => undefined)
    })
  }

  private async commit(session: Session): Promise<void> {
    const { move, content, stop, copying } = session
    if (copying === undefined || session.isCommitting) throw new FleetError('conflict', 'there is nothing to commit')
    session.isCommitting = true
    stop.abort(new FleetError('conflict', 'the move has ended'))
    await copying
    await this.complete(move, content)
  }

  /** Makes sure that the data can be put in place, and commits. */
  private async complete(move: Move, content: Content): Promise<void> {
    const { context } = this.parts
    await this.assertVacant(content)
    const directory = this.directoryOf(content)
    const complete = { ...content, volumes: await this.volumesToReplace(directory, content) }
    for (const name of ['apps', 'volumes']) await assertNoLink(join(filesIn(directory), name))
    for (const replacement of await this.replacementsOf(directory, complete)) {
      const { from, to } = replacement
      await assertNoLink(from)
      if (!existsSync(from) || !existsSync(to) || (await isRenamed(replacement))) continue
      // What is on a disk of its own is overwritten instead of being put aside.
      if (move.apps.some(app => context.moves.lost().includes(app)) && (await volumeContents(to)) !== 'none')
        throw new FleetError('refused', `${to} has the newer data from before a failover; move those files away first`)
      await assertRoom(context, to, await diskUse(from, context.signal))
    }
    await writeDurably(join(directory, COMPLETE), JSON.stringify(complete))
    await context.moves.propose({ ...move, step: 'commit', name: context.hostName }, context.signal)
  }

  /** A volume that another app already uses here can stay only if the one that arrives is empty. */
  private async volumesToReplace(directory: string, { apps, stack, volumes }: Content): Promise<string[]> {
    const running = this.parts.sets.recent().flatMap(set => (set.stack === stack ? set.writers : []))
    const free: string[] = []
    for (const name of volumes) {
      const user = running.find(app => app.volumes.has(name) && !apps.includes(app.name))
      if (user === undefined) free.push(name)
      else if ((await volumeContents(join(filesIn(directory), 'volumes', name))) !== 'none')
        throw new FleetError('refused', `${user.name} already uses a volume named ${name} on that host`)
    }
    return free
  }

  private stackOf({ apps, stack }: Content): StackData {
    return StackData.beside(this.parts.context.host.dataDirectory(apps[0]!), stack!)
  }

  private replacementsOf(directory: string, content: Content): Promise<Replacement[]> {
    const { host } = this.parts.context
    const of = async (kind: string, name: string, path: string): Promise<Replacement> => ({
      from: join(filesIn(directory), kind, name),
      to: await resolved(path),
    })
    return Promise.all([
      ...content.volumes.map(name => of('volumes', name, this.stackOf(content).volume(name))),
      ...content.apps.map(name => of('apps', name, host.dataDirectory(name))),
    ])
  }

  /** It can be repeated, until it deletes COMPLETE. */
  private async install(directory: string, content: Content): Promise<void> {
    const { context } = this.parts
    const { apps, stack, volumes } = content
    const owners = context.host.dataOwners
    // This sets aside the data that another group has left under the same names.
    const claim = async (): Promise<void> => {
      for (const app of apps) await owners?.claim(app)
      if (volumes.length > 0) await exclusively(this.stackOf(content).path, async () => owners?.claimStack(stack!))
    }
    await claim()
    if (volumes.length > 0) await this.stackOf(content).create()
    const journal = {
      apps,
      volumes: volumes.map(name => this.stackOf(content).volume(name)),
      replacements: await this.replacementsOf(directory, content),
    }
    await this.parts.owner.markOutdated(apps, 'new on this host')
    await writeJournal(directory, journal)
    await swap(context, directory, journal)
    for (const app of apps) await makeDirectory(context.host.dataDirectory(app))
    await claim()
    if ((await volumeContents(replacedOf(directory))) !== 'none')
      await setAside(context, apps[0]!, replacedOf(directory))
    for (const app of content.completed.filter(app => apps.includes(app))) {
      const [control, image] = [context.drivers.get(app)?.dataControl, context.moves.app(app).target?.image]
      if (control === undefined) throw new FleetError('unavailable', `this host has no layer ${app} yet`)
      if (image !== undefined) await control.markCompleted(image)
    }
    await rm(join(directory, COMPLETE))
    await erase(directory)
    context.node.audit.note({ kind: 'data', subject: apps[0]!, text: `took over ${apps.join(', ')} with the data` })
  }
}
