import type { Logger } from 'pino'
import * as z from 'zod'
import { decode, encode, fields, type Plan, type Statement, toFleetError } from '../../../protocol/index.ts'
import { decodeState, type VoterStore } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { DataDir } from '../../base/state/index.ts'
import { nextTurn } from '../../base/turns.ts'

/**
 * The file that records, per group, the newest epoch in which this node had voter state. The recorded epoch reveals
 * whether a group's voter file has gone missing or is out of date.
 */
const FILE = 'voted'
const epochsSchema = z.array(z.tuple([fields.label, fields.counter]))

/**
 * A voter store that detects lost state. A damaged, missing or outdated file reads as absent and is reported as lost.
 */
export interface CheckedVoterStore extends VoterStore {
  /**
   * Returns the newest epoch for which the group's voter state was lost: 0 if none was, or Infinity if the epoch is
   * unknown. Saving the group's state clears the loss.
   */
  lostUpTo(group: string): Promise<number>
}

export function createVoterStore(
  dataDir: Pick<DataDir, 'ledger' | 'readFile' | 'writeDurably'>,
  openPlan: (bytes: Uint8Array) => Statement<Plan>,
  log: Logger,
): CheckedVoterStore {
  const enqueue = createSerialQueue()
  const loaded = new Map<string, Promise<{ bytes: Uint8Array | undefined; lostUpTo: number }>>()
  /** The groups whose last write failed. */
  const failing = new Set<string>()
  let epochs: Promise<Map<string, number>> | undefined

  // Loads the last epoch in which this node voted for each group. A damaged list is rebuilt from the voter files.
  const votedEpochs = (): Promise<Map<string, number>> =>
    (epochs ??= dataDir
      .readFile(FILE)
      .then(bytes => new Map(bytes && epochsSchema.parse(decode(bytes, Number.MAX_SAFE_INTEGER))))
      .catch(() => new Map()))

  const record = (group: string, epoch: number): Promise<void> =>
    enqueue(async () => {
      const known = await votedEpochs()
      if (epoch <= (known.get(group) ?? 0)) return
      await dataDir.writeDurably(FILE, encode([...new Map(known).set(group, epoch)]))
      known.set(group, epoch)
    })

  async function check(group: string): Promise<{ bytes: Uint8Array | undefined; lostUpTo: number }> {
    const voted = (await votedEpochs()).get(group)
    let problem: string
    try {
      const bytes = await dataDir.ledger.load(group)
      const epoch = bytes === undefined ? 0 : (await decodeState(bytes, openPlan, nextTurn)).first.epoch
      // Yield before the voter decodes the state again. In a large rollout, each decoding takes tens of milliseconds.
      await nextTurn()
      if (epoch >= (voted ?? 0)) {
        await record(group, epoch).catch(error =>
          log.debug({ group, err: error }, 'failed to save the latest ledger epoch in which this node is a voter'),
        )
        return { bytes, lostUpTo: 0 }
      }
      problem = bytes === undefined ? 'missing' : 'out of date'
    } catch (error) {
      if (toFleetError(error).code !== 'corrupt') throw error
      problem = 'damaged'
    }
    log.error(
      { group },
      `state/ledger/${group} is ${problem}; this node will not vote until it has caught up with the other voters`,
    )
    return { bytes: undefined, lostUpTo: voted ?? Number.POSITIVE_INFINITY }
  }

  function checked(group: string): ReturnType<typeof check> {
    if (!loaded.has(group)) {
      const result = check(group)
      loaded.set(group, result)
      // Do not cache a failure, since errors such as running out of descriptors can be temporary.
      result.catch(() => loaded.delete(group))
    }
    return loaded.get(group)!
  }

  return {
    load: async group => (await checked(group)).bytes,
    lostUpTo: async group => (await checked(group)).lostUpTo,
    groups: async () => [...new Set([...(await dataDir.ledger.groups()), ...(await votedEpochs()).keys()])],
    async save(group, bytes, epoch) {
      try {
        await dataDir.ledger.save(group, bytes)
        await record(group, epoch)
      } catch (error) {
        const consequence = 'this node will vote again once the disk can be written'
        if (!failing.has(group))
          log.error({ err: error, group }, `failed to store the voter state of group ${group}; ${consequence}`)
        failing.add(group)
        throw error
      }
      if (failing.delete(group)) log.info({ group }, `stored the voter state of group ${group}; this node votes again`)
      loaded.set(group, Promise.resolve({ bytes, lostUpTo: 0 }))
    },
  }
}
