import type { Logger } from 'pino'
import type { MemberView } from '../../membership/index.ts'
import { type Digest, FleetError, type Millis, type NodeId } from '../../protocol/index.ts'
import type { Audit } from '../audit/index.ts'
import type { Network } from '../network/index.ts'
import type { DataDir } from '../state/index.ts'
import type { Trust } from '../trust/index.ts'

export interface Secrets {
  /** The values of these versions, from this host's disk or else from its peers. */
  resolve(versions: Readonly<Record<string, Digest>>, signal: AbortSignal): Promise<Record<string, string>>
  /** Replaces every secret value that this host holds. */
  readonly redact: (text: string) => string
  /** Called once the network is up. */
  start(): void
  linkUp(peer: NodeId): void
  stop(): Promise<void>
}

export interface SecretsInit {
  readonly dataDir: DataDir
  readonly network: Network
  readonly trust: Trust
  readonly roster: { all(): readonly MemberView[]; find(node: NodeId): MemberView | undefined }
  readonly audit: Audit
  /** This host's group. Final once the daemon has joined its fleet. */
  readonly group: () => string
  readonly now: () => Millis
  readonly log: Logger
}

export async function createSecrets(_init: SecretsInit): Promise<Secrets> {
  return {
    async resolve(versions) {
      const [name] = Object.keys(versions)
      if (name !== undefined) throw new FleetError('not-found', `this host has no secret ${name}`)
      return {}
    },
    redact: text => text,
    start: () => undefined,
    linkUp: () => undefined,
    stop: async () => undefined,
  }
}
