// What a deploy will do, as a value. The signed plan of a rollout is only one part of it, and is drafted when the
// `roll-out` operation runs.
import type { FleetError, Manifest } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import type { Source } from '../file/source.ts'
import type { Exported } from './export.ts'
import { labelOf } from './release.ts'
import type { Rollout } from './roll-out.ts'

/** What fleetctl prints: `json` with --format json, and otherwise `lines`. */
export interface Output {
  readonly json: object
  readonly lines: readonly string[]
}

/** Each operation names its own app and group, so the operations of several apps can be joined into one list. */
export type Operation =
  | { readonly type: 'report'; readonly output: Output }
  | { readonly type: 'publish'; readonly manifest: Manifest; readonly source: Source }
  | { readonly type: 'roll-out'; readonly rollout: Rollout }
  | { readonly type: 'follow'; readonly group: string; readonly app: string; readonly generation: number }
  | { readonly type: 'add-ingress'; readonly group: string; readonly caddy: string }
  | { readonly type: 'show-domains'; readonly group: string; readonly app: string }
  | { readonly type: 'export'; readonly release: Exported; readonly file: string }

export interface ChangeSet {
  readonly type: 'changes'
  readonly warnings: readonly string[]
  /** How the fleet will differ once the operations have run. */
  readonly summary: Output
  readonly operations: readonly Operation[]
}

export interface Refusal {
  readonly type: 'refusal'
  readonly warnings: readonly string[]
  readonly error: FleetError
}

/** Prints a change set instead of executing it. */
export function showChangeSet(context: Context, { summary, operations }: ChangeSet): void {
  const steps = operations.flatMap(operation =>
    operation.type === 'report' ? [] : [{ type: operation.type, text: describe(operation) }],
  )
  const lines = [...summary.lines, ...steps.map(({ text }, at) => `step ${at + 1}: ${text}`)]
  context.show({ ...summary.json, operations: steps }, () => lines.map(plain).join('\n'))
}

function describe(operation: Exclude<Operation, { type: 'report' }>): string {
  switch (operation.type) {
    case 'publish':
      return `upload and sign ${labelOf(operation.manifest)}`
    case 'roll-out': {
      const { layer, options, superseded } = operation.rollout
      if (options.sign !== undefined) return `save a signed plan for ${layer} to ${options.sign}`
      const replacing = superseded === undefined ? '' : `, superseding the unfinished rollout of ${superseded.version}`
      return `start a rollout of ${layer}${replacing}${options.detach === true ? '' : ', and wait for it'}`
    }
    case 'follow':
      return `wait for the rollout of ${operation.app}, and then change its placement if that differs`
    case 'add-ingress':
      return `add the app ingress from ${operation.caddy}, to serve the domains of group ${operation.group}`
    case 'show-domains':
      return `wait for the certificates of ${operation.app}`
    case 'export':
      return `write a bundle to ${operation.file}`
  }
}
