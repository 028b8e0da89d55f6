// What a host has to remember, so that its network returns after a power cut with no peer and no quorum.
import { join } from 'node:path'
import * as z from 'zod'
import { fields, privateNetworkSchema, serviceName } from '../../../protocol/index.ts'
import { type JsonFile, openJsonFile } from '../../base/state/index.ts'

const address = z
  .int()
  .min(0)
  .max(2 ** 32 - 1)

const attachmentSchema = z.object({
  layer: z.string(),
  stack: serviceName,
  name: serviceName,
  runtime: z.enum(['process', 'container']),
  subnet: address,
  aliases: z.array(z.string()).optional(),
  nameServers: z.array(z.string()).optional(),
  /** The users of a program, whose connections count as its stack's. */
  uids: z.array(z.int().nonnegative()),
})
/** An app's place on the network. An app has a second one while it moves to another stack or runtime. */
export type Attachment = z.infer<typeof attachmentSchema>

const addressesSchema = z.object({
  range: z.string(),
  blocks: z.array(address),
  attachments: z.array(attachmentSchema),
  /** The subnets that apps have given up, oldest first. */
  freed: z.array(address),
  names: z.array(z.tuple([z.string(), address])),
})
export type StoredAddresses = z.infer<typeof addressesSchema>

const peersSchema = z.array(
  z.object({
    id: fields.nodeId,
    name: z.string(),
    group: z.string(),
    addresses: z.array(fields.address),
    network: privateNetworkSchema,
    /** The day on which the member was last listed. */
    day: z.number(),
  }),
)
export type StoredPeers = z.infer<typeof peersSchema>

export const keyFileIn = (dataDir: string): string => join(dataDir, 'network.key')
export const openAddresses = (dataDir: string): Promise<JsonFile<StoredAddresses>> =>
  openJsonFile(join(dataDir, 'network.json'), addressesSchema)
export const openPeers = (dataDir: string): Promise<JsonFile<StoredPeers>> =>
  openJsonFile(join(dataDir, 'network-peers.json'), peersSchema)
