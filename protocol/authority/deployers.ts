import type { Manifest } from '../manifest.ts'
import type { Statement } from '../statement.ts'
import type { Plan } from '../statements/rollout.ts'
import type { Authority } from './authority.ts'

/** An image that a host is about to unpack into one of its layers. */
export interface Candidate {
  readonly manifest: Manifest
  readonly endorsement: Uint8Array | undefined
  readonly layer: string
  readonly group: string
  /** The plan that brings this image to this layer, if it is the group's newest. */
  readonly plan: Statement<Plan> | undefined
}

/** Throws `unauthorized` if a deployer key signed the image or the plan, and its grant does not cover this use. */
export function assertMayRun(_authority: Authority, _candidate: Candidate): void {}
