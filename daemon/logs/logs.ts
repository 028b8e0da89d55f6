import type { Logger } from 'pino'
import type { MemberView } from '../../membership/index.ts'
import type { Millis, NodeId } from '../../protocol/index.ts'
import type { Driver } from '../drivers/index.ts'
import type { Network } from '../network/index.ts'

export interface Logs {
  stop(): Promise<void>
}

export interface LogsInit {
  readonly network: Network
  readonly roster: { all(): readonly MemberView[]; find(node: NodeId): MemberView | undefined }
  /** A layer of this host, and its directory. */
  readonly layer: (name: string) => { readonly driver: Driver; readonly directory: string } | undefined
  /** Removes secrets from what a program wrote. */
  readonly redact: (text: string) => string
  readonly now: () => Millis
  readonly log: Logger
}

export function createLogs(_init: LogsInit): Logs {
  return { stop: async () => undefined }
}
