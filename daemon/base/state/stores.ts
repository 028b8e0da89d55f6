import { join } from 'node:path'
import * as z from 'zod'
import {
  type Address,
  type Digest,
  decode,
  decodeList,
  encode,
  joinList,
  LIMITS,
  type NodeId,
  parseNodeId,
} from '../../../protocol/index.ts'
import { createSerialQueue } from '../serial-queue.ts'
import { mapInTurns } from '../turns.ts'
import { damagedFileError, type Files } from './files.ts'

/** The signed documents that prove this node's membership of its fleet. */
export interface FleetState {
  /** The signed policies, in order from version 1. */
  readonly chain: readonly Uint8Array[]
  /** The CERTIFICATE envelope, which includes the invite that authorized it. */
  readonly certificate: Uint8Array
}

/** The signed statements about intermittent members, and how long after `savedAt` they may be restored. */
interface DeviceList {
  readonly savedAt: number
  readonly validForMs: number
  readonly messages: readonly Uint8Array[]
}

/** Typed access to the state files. Writes resolve once they are synced to disk. */
export interface Stores {
  readonly fleet: {
    /** Undefined while the node belongs to no fleet. */
    load(): Promise<FleetState | undefined>
    save(fleet: FleetState): Promise<void>
  }
  /** The signed revocations. They are only ever added, never removed. */
  readonly revocations: {
    load(): Promise<readonly Uint8Array[]>
    /** Stores signed revocations, skipping any that are already stored. */
    add(envelopes: readonly Uint8Array[]): Promise<void>
  }
  /** The last known addresses of peers, so that a node can rejoin after a restart during an outage. */
  readonly peers: {
    load(): Promise<readonly (readonly [NodeId, readonly Address[]])[]>
    save(peers: readonly (readonly [NodeId, readonly Address[]])[]): Promise<void>
  }
  readonly devices: {
    load(): Promise<DeviceList | undefined>
    save(devices: DeviceList): Promise<void>
  }
  /** The bootstrap addresses from the node's invite, kept until the node has reached its first peer. */
  readonly bootstrap: {
    load(): Promise<readonly Address[]>
    save(addresses: readonly Address[]): Promise<void>
  }
  /** Signed documents that spread to every member, such as plans and orders. */
  readonly documents: {
    load(): Promise<readonly Uint8Array[]>
    /** Idempotent: the first document stored under `id` is kept. */
    add(id: Digest, document: Uint8Array): Promise<void>
    remove(id: Digest): Promise<void>
  }
  /** This node's voter state, by group. There is no method to delete it. */
  readonly ledger: {
    load(group: string): Promise<Uint8Array | undefined>
    groups(): Promise<readonly string[]>
    save(group: string, state: Uint8Array): Promise<void>
  }
  /** This node's local ledger, by group. There is no method to delete it. */
  readonly local: {
    load(group: string): Promise<Uint8Array | undefined>
    save(group: string, ledger: Uint8Array): Promise<void>
  }
  /** Each layer's in-progress image replacement, stored so that the replacement can resume after a crash. */
  readonly intent: {
    load(layer: string): Promise<Uint8Array | undefined>
    /** Stores the layer's replacement record, or deletes it if `intent` is null. */
    save(layer: string, intent: Uint8Array | null): Promise<void>
  }
}

export const FOLDERS = ['documents', 'ledger', 'local', 'intent'] as const

const envelope = (max: number) =>
  z
    .custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= max)
    .transform(bytes => new Uint8Array(bytes))
const fleetSchema = z.tuple([z.array(envelope(LIMITS.policy)).min(1), envelope(LIMITS.certificate)])
const revocationsSchema = z.array(envelope(LIMITS.revocation))
const devicesSchema = z.object({
  savedAt: z.number(),
  validForMs: z.number(),
  messages: z.array(envelope(Number.MAX_SAFE_INTEGER)),
})
const addressesSchema = z.array(z.string().transform(text => text as Address))
const peerSchema = z.tuple([z.string().transform(text => parseNodeId(text)), addressesSchema])
const parsePeers = (bytes: Uint8Array) => mapInTurns(decodeList(bytes), peer => peerSchema.parse(peer))

/** Creates typed accessors for the state files. `root` is used only in error messages. */
export function createStores(files: Omit<Files, 'check' | 'close'>, root: string): Stores {
  /** Reads and validates a file. Throws `corrupt` if the content is invalid. */
  const read = async <T>(name: string, parse: (bytes: Uint8Array) => T | Promise<T>): Promise<T | undefined> => {
    const bytes = await files.readFile(name)
    if (bytes === undefined) return undefined
    try {
      return await parse(bytes)
    } catch {
      throw damagedFileError(name, join(root, name))
    }
  }
  const load = <T>(name: string, schema: z.ZodType<T>): Promise<T | undefined> =>
    read(name, bytes => schema.parse(decode(bytes, Number.MAX_SAFE_INTEGER)))
  const peerEncodings = createSerialQueue()
  const revocationWrites = createSerialQueue()

  return {
    fleet: {
      async load() {
        const found = await load('fleet', fleetSchema)
        return found === undefined ? undefined : { chain: found[0], certificate: found[1] }
      },
      save: ({ chain, certificate }) => files.writeDurably('fleet', encode([chain, certificate])),
    },
    revocations: {
      load: async () => (await load('revocations', revocationsSchema)) ?? [],
      // Serialized, because each call reads the file, changes it and writes it back.
      add: envelopes =>
        revocationWrites(async () => {
          const all: Uint8Array[] = [...((await load('revocations', revocationsSchema)) ?? [])]
          const before = all.length
          for (const bytes of envelopes) if (!all.some(known => Buffer.compare(known, bytes) === 0)) all.push(bytes)
          if (all.length > before) await files.writeDurably('revocations', encode(all))
        }),
    },
    peers: {
      load: async () => (await read('peers', parsePeers)) ?? [],
      save: async peers => files.writeDurably('peers', joinList(await peerEncodings(() => mapInTurns(peers, encode)))),
    },
    devices: {
      load: () => load('devices', devicesSchema),
      save: devices => files.writeDurably('devices', encode(devices)),
    },
    bootstrap: {
      load: async () => (await load('bootstrap', addressesSchema)) ?? [],
      save: addresses => files.writeDurably('bootstrap', encode(addresses)),
    },
    documents: {
      async load() {
        const found: Uint8Array[] = []
        for (const name of await files.names('documents')) {
          const bytes = await files.readFile(`documents/${name}`)
          if (bytes !== undefined) found.push(bytes)
        }
        return found
      },
      async add(id, document) {
        if ((await files.readFile(`documents/${id}`)) === undefined)
          await files.writeDurably(`documents/${id}`, document)
      },
      remove: id => files.remove(`documents/${id}`),
    },
    ledger: {
      load: group => files.readFile(`ledger/${group}`),
      groups: () => files.names('ledger'),
      save: (group, state) => files.writeDurably(`ledger/${group}`, state),
    },
    local: {
      load: group => files.readFile(`local/${group}`),
      save: (group, ledger) => files.writeDurably(`local/${group}`, ledger),
    },
    intent: {
      load: layer => files.readFile(`intent/${layer}`),
      save: (layer, intent) =>
        intent === null ? files.remove(`intent/${layer}`) : files.writeDurably(`intent/${layer}`, intent),
    },
  }
}
