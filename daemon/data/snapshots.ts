// Takes snapshots, and frees the space of those that are no longer kept.
import { createInterface } from 'node:readline'
import { FleetError, type Snapshot, toFleetError } from '../../protocol/index.ts'
import { snapshotsToKeep } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { type Capture, capture, NOTES, stagingOf } from './capture.ts'
import { dumpInto } from './commands.ts'
import type { DataContext } from './context.ts'
import { type DataSet, releaseOf } from './data-set.ts'
import { type Operation, unlessStalled } from './operations.ts'
import { start } from './programs.ts'
import type { Owner } from './repositories/owner.ts'
import type { Repository } from './repositories/repository.ts'
import { assertRestic, backupArguments, bytesBackedUp, restic, resticCommand } from './restic.ts'

/** The name of a command's output in its snapshot. */
export const DUMP = 'dump'

export type Purpose = Pick<Snapshot, 'before'> & { readonly reason: 'schedule' | 'manual' | 'deploy' | 'restore' }

export interface Taken {
  readonly repository: Repository
  readonly snapshot: Snapshot
}

export class Snapshots {
  constructor(
    private readonly context: DataContext,
    private readonly owner: Owner,
  ) {}

  /** The caller runs this as an operation on the set. */
  async take(set: DataSet, purpose: Purpose, operation: Operation): Promise<Taken> {
    this.context.node.log.debug(
      { layer: set.lead.name, event: 'snapshot-begin' },
      `taking a snapshot of ${set.lead.name}`,
    )
    try {
      for (const { driver } of set.apps) {
        // A snapshot of nothing would push out the good ones.
        const loss = purpose.reason === 'restore' ? undefined : await driver.data?.loss()
        if (loss !== undefined) throw new FleetError('refused', loss)
      }
      await assertRestic(operation.signal)
      // The repository is created or checked while the files are copied.
      const opening = this.owner.writable(set, operation.signal)
      const capturing = set.settings?.dump === undefined ? capture(this.context, set, operation) : undefined
      await Promise.allSettled([opening, capturing])
      const [repository, captured] = [await opening, await capturing]
      const store = (each: Operation): Promise<Taken> => this.store(set, repository, { ...purpose, captured }, each)
      return await (captured ? store(operation) : unlessStalled(operation, 'data.dump', store))
    } catch (error) {
      const { code, message } = toFleetError(error)
      throw new FleetError(code, `cannot take a snapshot of ${set.lead.name}: ${message}`, { cause: error })
    }
  }

  async open(set: DataSet, { signal }: Operation): Promise<Repository> {
    await assertRestic(signal)
    return this.owner.writable(set, signal)
  }

  /** Stores what was `captured` in the staging directory, or else the output of the app's dump command. */
  async store(
    set: DataSet,
    repository: Repository,
    { captured, ...purpose }: Purpose & { readonly captured: Capture | undefined },
    { signal: outer, report }: Operation,
  ): Promise<Taken> {
    const { lead, apps, stack, settings } = set
    const { group, snapshots } = repository.catalog
    const [kind, release, at] = [captured ? 'files' : 'dump', releaseOf(lead), captured?.at ?? wallClock()] as const
    const others = apps.filter(app => app !== lead).map(({ name }) => name)
    const tags = {
      app: lead.name,
      with: others,
      group,
      release: release ?? [],
      reason: purpose.reason,
      source: repository.id,
    }
    const parent = snapshots.findLast(each => each.kind === kind)?.id
    const args = backupArguments({ at, host: this.context.hostName, tags, parent })
    const source = captured ? ['apps', 'volumes', NOTES] : ['--stdin', `--stdin-filename=${DUMP}`]
    const step = captured ? 'storing the snapshot' : 'storing the dump'
    report({ step })
    await this.owner.change(repository, outer, async (clone, { signal, added }) => {
      const program = {
        ...resticCommand(clone, [...args, ...source], signal),
        stdio: ['pipe', 'pipe', 'pipe'] as const,
      }
      const { child, ended } = await start(captured ? { ...program, cwd: stagingOf(set) } : program)
      let bytes = 0
      createInterface({ input: child.stdout! }).on('line', line => {
        bytes = bytesBackedUp(line) ?? bytes
        report({ step, bytes, ...(captured && { totalBytes: Math.max(bytes, captured.bytes) }) })
      })
      const [dumped, stored] = await Promise.allSettled([captured ?? dumpInto(lead, child.stdin!, signal), ended])
      if (dumped.status === 'rejected' && (stored.status === 'fulfilled' || !isOwnFailure(stored.reason)))
        throw dumped.reason
      if (stored.status === 'rejected') throw stored.reason
      if (!captured && bytes === 0) throw new FleetError('unavailable', 'data.dump printed nothing')
      const taken = { ...purpose, id: await added(), at, kind, release, bytes: captured?.bytes ?? bytes }
      return ({ sequence, snapshots }) => {
        const all = [...snapshots, { ...taken, pauseMs: captured?.pauseMs ?? 0, sequence: sequence + 1 }]
        const names = new Set([...repository.catalog.apps, ...apps.map(({ name }) => name)])
        return {
          snapshots: snapshotsToKeep(all, settings?.snapshots.keep, wallClock()),
          apps: [...names],
          stack: stack ?? null,
        }
      }
    })
    const snapshot = repository.catalog.snapshots.at(-1)!
    const text = `took snapshot ${snapshot.id.slice(0, 8)} of ${lead.name}`
    this.context.node.log.info(
      { layer: lead.name, reason: purpose.reason, pauseMs: snapshot.pauseMs, event: 'snapshot' },
      text,
    )
    // Scheduled snapshots would crowd everything else out of the audit log, and an order is noted with its signers.
    if (purpose.before !== undefined) {
      const detail = { layer: lead.name, snapshot: snapshot.id, generation: `${purpose.before.generation}` }
      this.context.node.audit.note({
        kind: 'data',
        subject: lead.name,
        text: `${text} before ${purpose.before.to}`,
        detail,
      })
    }
    return { repository, snapshot }
  }

  /** Deletes the data that no snapshot needs. Unless it is `thorough`, it leaves some, since holders must fetch what is repacked. */
  prune(repository: Repository, { signal: outer, report }: Operation, how?: 'thorough'): Promise<void> {
    report({ step: 'pruning old snapshots' })
    return this.owner.change(repository, outer, async (clone, { signal }) => {
      await restic(clone, ['prune', `--max-unused=${how === 'thorough' ? 0 : '20%'}`], signal)
      await restic(clone, ['check'], signal)
      return () => ({})
    })
  }
}

/** restic also fails if it gets no input, which then is not the cause. */
const isOwnFailure = (error: unknown): boolean => toFleetError(error).code === 'no-space'
