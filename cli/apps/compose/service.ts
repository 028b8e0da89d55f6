import type { ImageFacts } from '../init/dockerfile.ts'
import type { Field } from './field.ts'
import type { Software } from './software.ts'

/** A setting's value, which may contain placeholders for credentials, and the names of other services. */
export interface Setting {
  text: string
  readonly field: Field
}

/** A command. Its `text` is either a shell script or arguments joined by `WORD_BREAK`. */
export interface Command extends Setting {
  readonly kind: 'script' | 'arguments' | 'entrypoint'
}

export interface Port {
  readonly address?: string | undefined
  /** The host port or port range. Undefined if the container engine picks the port. */
  readonly published?: string | undefined
  readonly target: string
  readonly protocol?: string | undefined
}

export interface Image {
  /** The `source` or `build` of the deploy file. */
  readonly origin: { source: string } | { build: Record<string, unknown> }
  readonly facts: ImageFacts
  readonly software: Software | undefined
}

/** The intermediate form of a Compose service during conversion to a deploy file. */
export interface Service {
  readonly name: string
  /** The service's name in its stack, which is a DNS label. */
  readonly label: string
  readonly field: Field
  readonly image: Image
  readonly env: Map<string, Setting>
  readonly command: Command | undefined
  readonly check: Command | undefined
  readonly checkTiming: Record<string, unknown>
  /** Whether the Compose file disables or replaces the image's own HEALTHCHECK. */
  readonly replacesImageCheck: boolean
  readonly ports: readonly Port[]
  /** The container ports that the service is known to listen on, most likely first. */
  readonly listens: readonly number[]
  readonly dependsOn: ReadonlyMap<string, Field>
  /** The other services whose addresses appear in this service's settings. */
  readonly uses: Set<Service>
  /** The `run` settings that are converted independently of other services. */
  readonly run: Record<string, unknown>
  readonly placement: Record<string, unknown> | undefined
  readonly deadline: string | undefined
  /** The reason why this service should not be deployed, if any. */
  leftOut?: string | undefined
}
