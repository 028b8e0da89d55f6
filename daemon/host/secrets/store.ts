import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import {
  type Authority,
  type Digest,
  encode,
  FleetError,
  LIMITS,
  open,
  SECRET,
  type Secret,
  type Statement,
  splitSecretName,
} from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { type DamageLog, diskError, LAYERS, syncDirectory, writeDurably } from '../../base/state/index.ts'
import { PINNED_SETTINGS, readPins, type Workload } from '../drivers/index.ts'
import { entryOf, type SecretEntry, sizeOf } from './entry.ts'
import { isRemoval, retentionIn } from './versions.ts'
import { STORE } from './wire.ts'

type Signed = Statement<Secret>

export interface StoreInit {
  readonly dataDir: string
  readonly damage?: Pick<DamageLog, 'note'> | undefined
  readonly log: Logger
}

/** The secrets on this host's disk: one file for each version or removal, named by its id. */
export class SecretStore {
  private readonly entries = new Map<Digest, SecretEntry>()
  private readonly inTurn = createSerialQueue()
  private readonly directory: string

  constructor(private readonly init: StoreInit) {
    this.directory = join(init.dataDir, 'secrets')
  }

  async load({ fleet }: Authority): Promise<void> {
    for (const name of await readdir(this.directory).catch(() => [])) {
      const file = join(this.directory, name)
      try {
        // Delete temporary files left by a crash. A value in such a file would stay on disk after its secret is
        // removed.
        if (name.endsWith('~new')) await rm(file)
        else {
          // Skip the signer's authorization check, which was done when the entry was stored.
          const [bytes, payload] = STORE.request.decode(await readFile(file), 'data about secrets')
          const entry = entryOf(open(SECRET, fleet, bytes), payload)
          if (entry.statement.id === name) this.entries.set(entry.statement.id, entry)
        }
      } catch (error) {
        this.init.log.error(
          { err: error, file },
          'cannot read a stored secret; it may be restored from another host that has a copy',
        )
        // Report the damage but do not quarantine the file: a quarantined value would stay on disk after its secret is
        // removed.
        await this.init.damage?.note(file, 'damaged')
      }
    }
    // Finishes a removal that a crash interrupted.
    for (const history of this.histories())
      await this.prune(history).catch(error => this.init.log.error({ err: error }, 'cannot delete an old secret'))
  }

  get(version: Digest): SecretEntry | undefined {
    return this.entries.get(version)
  }

  all(): SecretEntry[] {
    return [...this.entries.values()]
  }

  /** Returns the stored statements, grouped by secret. */
  histories(group?: string): Signed[][] {
    const bySecret = new Map<string, Signed[]>()
    for (const { statement } of this.entries.values()) {
      if (group !== undefined && statement.body.group !== group) continue
      const key = `${statement.body.group}/${statement.body.name}`
      bySecret.set(key, [...(bySecret.get(key) ?? []), statement])
    }
    return [...bySecret.values()]
  }

  history({ group, name }: Pick<Secret, 'group' | 'name'>): Signed[] {
    return this.all().flatMap(({ statement }) =>
      statement.body.name === name && statement.body.group === group ? [statement] : [],
    )
  }

  /**
   * Stores an entry durably and deletes the entries that it supersedes. Returns `removed` if the secret was removed
   * after this entry was signed. Set `isDelegated` for a deployer's entry, which gets only part of the store.
   */
  add(entry: SecretEntry, isDelegated = false): Promise<'stored' | 'known' | 'removed'> {
    const { statement } = entry
    return this.inTurn(async () => {
      if (this.entries.has(statement.id)) return 'known'
      const history = [...this.history(statement.body), statement]
      if (retentionIn(history)(statement) === 'removed') return 'removed'
      // Skip the capacity check when removing a stored secret, so that a full store can still be emptied.
      if (!isRemoval(statement) || history.length === 1) this.assertRoom(entry)
      if (isDelegated) this.assertRoomForStack(entry)
      await this.write(entry)
      this.entries.set(statement.id, entry)
      await this.prune(history, statement)
      return 'stored'
    })
  }

  /** Waits for the writes under way. */
  close(): Promise<void> {
    return this.inTurn(async () => undefined)
  }

  private assertRoom(entry: SecretEntry): void {
    const bytes = this.all().reduce((sum, each) => sum + sizeOf(each), sizeOf(entry))
    if (this.entries.size < LIMITS.storedSecrets && bytes <= LIMITS.storedSecretBytes) return
    throw new FleetError(
      'too-large',
      `the secret store is full: a host stores at most ${LIMITS.storedSecrets} versions of secrets and ${LIMITS.storedSecretBytes >> 20} MiB in total; remove unused secrets with "fleetctl secret rm"`,
    )
  }

  /** Keeps a stack's deployer from filling the store, which would stop everyone else from setting secrets. */
  private assertRoomForStack(entry: SecretEntry): void {
    const stackOf = ({ statement }: SecretEntry): string | undefined => splitSecretName(statement.body.name).stack
    const own = [...this.all().filter(each => stackOf(each) === stackOf(entry)), entry]
    const bytes = own.reduce((sum, each) => sum + sizeOf(each), 0)
    if (own.length <= LIMITS.stackSecrets && bytes <= LIMITS.stackSecretBytes) return
    throw new FleetError(
      'too-large',
      `stack ${stackOf(entry)} has too many secrets: its deployer may store at most ${LIMITS.stackSecrets} versions and ${LIMITS.stackSecretBytes >> 20} MiB; have an operator remove unused ones with "fleetctl secret rm"`,
    )
  }

  private async write({ statement, payload }: SecretEntry): Promise<void> {
    try {
      if ((await mkdir(this.directory, { recursive: true, mode: 0o700 })) !== undefined)
        await syncDirectory(this.init.dataDir)
    } catch (error) {
      throw diskError(error, this.directory)
    }
    await writeDurably(join(this.directory, statement.id), encode([statement.bytes, payload]), 0o600)
  }

  /**
   * Deletes a secret's obsolete versions. The version just `added` is always kept, because it may have been fetched for
   * a release that is about to be staged.
   */
  private async prune(history: readonly Signed[], added?: Signed): Promise<void> {
    const retentionOf = retentionIn(history)
    const obsolete = history.filter(each => each !== added && retentionOf(each) !== 'kept')
    if (obsolete.length === 0) return
    const inSlots = await versionsInSlots(this.init.dataDir)
    const deletable = obsolete.filter(each => retentionOf(each) === 'removed' || !inSlots.has(each.id))
    for (const { id } of deletable) this.entries.delete(id)
    try {
      for (const { id } of deletable) await rm(join(this.directory, id), { force: true })
      await syncDirectory(this.directory)
    } catch (error) {
      throw diskError(error, this.directory)
    }
  }
}

/** The versions of secrets that the releases in this host's slots use. */
export const versionsInSlots = async (dataDir: string): Promise<Set<Digest>> =>
  new Set((await workloadsInSlots(dataDir)).flatMap(({ secrets }) => Object.values(secrets)))

export async function workloadsInSlots(dataDir: string): Promise<Workload[]> {
  const root = join(dataDir, LAYERS)
  const workloads: Workload[] = []
  for (const layer of await readdir(root).catch(() => []))
    for (const { workload } of (await readPins(join(root, layer, PINNED_SETTINGS))).values()) workloads.push(workload)
  return workloads
}
