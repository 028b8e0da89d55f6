import * as z from 'zod'
import {
  type Digest,
  decode,
  encode,
  FleetError,
  fields,
  HANDOVER,
  LIMITS,
  type NodeId,
  open,
} from '../../../protocol/index.ts'
import {
  firstVoter,
  type Handovers,
  inheritedValue,
  type LedgerValue,
  MAX_HANDOVERS,
  mayExtend,
} from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { Trust } from '../../cluster/trust/index.ts'

const FILE = 'handovers'
export const handoversSchema = z.array(fields.bytes(HANDOVER.maxBytes)).max(MAX_HANDOVERS)

type Disk = Pick<DataDir, 'readFile' | 'writeDurably' | 'forbidDowngrade'>

/** Stores the chain of handovers. A handover is neither shared nor acted on until it is on disk. */
export class HandoverStore {
  readonly #disk: Disk
  readonly #trust: Trust
  readonly #enqueue = createSerialQueue()
  #chain: Handovers | undefined
  /** Set while the file may differ from `#chain`, because a write has failed. */
  #isInDoubt = false

  constructor(disk: Disk, trust: Trust) {
    this.#disk = disk
    this.#trust = trust
  }

  /**
   * Returns the chain, once pending writes have finished. Throws `corrupt` if the file is damaged. Ignoring it would be
   * unsafe, because it may record that this node is no longer the first voter.
   */
  read(): Promise<Handovers> {
    return this.#enqueue(() => this.#load())
  }

  /**
   * Returns a ledger's initial value according to the loaded handovers. Each handover names a new first voter, but only
   * for ledgers that did not exist when it was signed.
   */
  inherited(group: string): LedgerValue | undefined {
    return this.#chain && inheritedValue(this.#trust.demand(), this.#chain, group)
  }

  excepts(group: string): boolean {
    return this.#chain?.some(({ body }) => body.except.includes(group)) === true
  }

  async firstVoter(): Promise<NodeId | undefined> {
    return firstVoter(this.#trust.demand(), await this.read())
  }

  /**
   * Appends handovers from a peer. `from` is the first one's position in the chain. Stops at the first invalid one, and
   * returns the chain's new length.
   */
  add(
    from: number,
    statements: readonly Uint8Array[],
    witnesses?: ReadonlyMap<NodeId, Digest | null>,
  ): Promise<number> {
    return this.#enqueue(async () => {
      const authority = this.#trust.demand()
      const before = await this.#load()
      const chain = [...before]
      for (const bytes of from > before.length ? [] : statements.slice(before.length - from)) {
        const next = open(HANDOVER, authority.fleet, bytes)
        if (!mayExtend(authority, chain, next, witnesses)) break
        chain.push(next)
      }
      if (chain.length > before.length) await this.#save(chain)
      return chain.length
    })
  }

  /**
   * Irrevocably makes `heir` the first voter. `begun` lists the groups to exclude, whose ledgers
   * already exist. Any concurrent attempt to create a ledger blocks in `read` until this change is stored.
   */
  handTo(heir: NodeId, begun: () => Promise<readonly string[]>): Promise<void> {
    return this.#enqueue(async () => {
      const chain = await this.#load()
      const except = [...new Set(await begun())].filter(group => !this.excepts(group))
      const { bytes } = this.#trust.sign(HANDOVER, { previous: chain.at(-1)?.id ?? null, heir, except })
      const authority = this.#trust.demand()
      const next = open(HANDOVER, authority.fleet, bytes)
      if (!mayExtend(authority, chain, next))
        throw new FleetError(
          'refused',
          'cannot hand over the right to create ledgers for new groups: this node does not have that right, or the limit on handovers has been reached',
        )
      // Forbid downgrades: an older daemon would not know that `heir` is now the first voter, and would still
      // create the ledgers of new groups itself.
      await this.#disk.forbidDowngrade('0.2')
      await this.#save([...chain, next])
    })
  }

  async #load(): Promise<Handovers> {
    // A failed write may still have reached the disk, and would then take effect after a restart. Undo it first.
    if (this.#isInDoubt) await this.#save(this.#chain!)
    if (this.#chain !== undefined) return this.#chain
    const { fleet } = this.#trust.demand()
    const file = await this.#disk.readFile(FILE)
    const stored = file === undefined ? [] : handoversSchema.parse(decode(file, LIMITS.rpcMessage))
    this.#chain = stored.map(bytes => open(HANDOVER, fleet, bytes))
    return this.#chain
  }

  async #save(chain: Handovers): Promise<void> {
    this.#isInDoubt = true
    await this.#disk.writeDurably(FILE, encode(chain.map(({ bytes }) => bytes)))
    this.#isInDoubt = false
    this.#chain = chain
  }
}
