import * as z from 'zod'
import { fields, millis } from '../../../protocol/index.ts'
import { taintSchema } from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import { PLAIN_FILES, readRecord, type SparedFiles } from '../../base/state/index.ts'

const recordSchema = z.object({
  /** When fleetd first started on this host, by the wall clock. */
  since: fields.time,
  marks: z.array(taintSchema).max(16),
  /** The successor. It is recorded before the launch command runs, and cleared once the successor is terminated. */
  launch: z.object({ host: fields.label, image: fields.digest, drained: z.boolean() }).nullable(),
})
export type InstanceRecord = z.infer<typeof recordSchema>

/** The `instance` driver's stored state: this host's age and taints, and the new host launched to replace it. */
export interface InstanceFile {
  get(): InstanceRecord
  /** Updates the record, and resolves once it is on disk. */
  change(change: (record: InstanceRecord) => InstanceRecord): Promise<void>
}

/** Loads or creates the instance record. Throws `corrupt` if the file is damaged and `files` cannot set it aside. */
export async function openInstanceFile(path: string, files: SparedFiles = PLAIN_FILES): Promise<InstanceFile> {
  const inTurn = createSerialQueue()
  const advice = 'terminate any host that was launched to replace this one'
  let record: InstanceRecord = (await readRecord(files, path, recordSchema, advice)) ?? {
    since: millis(Date.now()),
    marks: [],
    launch: null,
  }
  const change: InstanceFile['change'] = next =>
    inTurn(async () => {
      const changed = next(record)
      await files.write(path, `${JSON.stringify(changed, null, 2)}\n`)
      record = changed
    })
  await change(found => found)
  return { get: () => record, change }
}
